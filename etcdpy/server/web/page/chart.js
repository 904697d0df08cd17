// A live graph with a line for each member. The cursors of all graphs move together.

import { useEffect, useRef } from "../libraries/htm/standalone.module.js";
import { html } from "./html.js";
import { round } from "./text.js";

const HEIGHT = 150;
const SHOWN_SECONDS = 120;

export function colour(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);
}

export function Chart({ title, unit, field, history, members }) {
  const place = useRef();
  const plot = useRef();
  const names = members.map((member) => member.name).join();

  useEffect(() => {
    const made = new uPlot(options(unit, members), [[]], place.current);
    const fit = new ResizeObserver(([entry]) => made.setSize({ width: entry.contentRect.width, height: HEIGHT }));
    const redraw = () => made.redraw(false);
    const darkness = matchMedia("(prefers-color-scheme: dark)");
    plot.current = made;
    fit.observe(place.current);
    darkness.addEventListener("change", redraw);
    return () => {
      darkness.removeEventListener("change", redraw);
      fit.disconnect();
      made.destroy();
    };
  }, [names]);

  useEffect(() => {
    const lines = members.map((member) => history.activities.get(member.id)?.map((activity) => activity?.[field] ?? null) ?? []);
    plot.current.setData([history.times, ...lines]);
  }, [history, names]);

  return html`<figure>
    <figcaption>${title} <${Latest} ...${{ unit, field, history, members }} /></figcaption>
    <div class="plot" ref=${place} aria-hidden="true"></div>
  </figure>`;
}

/** The last value of each member, also for people who don't see the lines. */
function Latest({ unit, field, history, members }) {
  const latest = members.map((member) => [member, history.activities.get(member.id)?.at(-1)?.[field]]);
  return html`<ul>
    ${latest.map(([{ id, name, number }, value]) => html`<li key=${id}><i class="colour${number}"></i>${name} <b>${value == null ? "–" : `${round(value)}${unit}`}</b></li>`)}
  </ul>`;
}

function options(unit, members) {
  const axis = { stroke: () => colour("muted"), grid: { stroke: () => colour("line"), width: 1 }, ticks: { show: false }, font: "12px system-ui" };
  return {
    width: 300,
    height: HEIGHT,
    padding: [8, 28, 0, 0],
    legend: { show: false },
    cursor: { sync: { key: "members" }, points: { size: 6 }, drag: { x: false, y: false } },
    scales: {
      x: { range: (_, from, to) => [to - SHOWN_SECONDS, to] },
      y: { range: (_, from, to) => [0, Math.max(to * 1.1, 1)] },
    },
    axes: [
      { ...axis, grid: { show: false }, space: 80, size: 24, values: (_, ticks) => ticks.map(clock) },
      { ...axis, size: 56, space: 40, values: (_, ticks) => ticks.map((tick) => `${round(tick)}${unit}`) },
    ],
    series: [{}, ...members.map(({ name, number }) => ({ label: name, width: 2, stroke: () => colour(`member${number}`), points: { size: 5, filter: alone } }))],
  };
}

/** The values without neighbours. They make no line, so they get a point. */
function alone(plot, series) {
  const values = plot.data[series];
  return values.flatMap((value, i) => (value != null && values[i - 1] == null && values[i + 1] == null ? [i] : []));
}

function clock(seconds) {
  return new Date(seconds * 1000).toLocaleTimeString("en-GB");
}
