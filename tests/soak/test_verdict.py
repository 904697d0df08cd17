"""The verdict of `make soak` finds slow leaks, and accepts what a healthy process shows."""

import logging
import math
import random

import pytest

from etcdpy.server.process import garbage
from etcdpy.server.process.logs import TextFormatter
from tests.etcdpy.server.process.test_garbage import Process, collector  # noqa: F401
from tests.soak.verdict import (
    DESCRIPTORS,
    FILES,
    LOG_BYTES,
    MB,
    MEMORY,
    OTHER_BYTES,
    THREADS,
    Load,
    Peaks,
    Record,
    judge,
    judge_log,
)

SEEDS = range(20)
WAL_FILE = 64 << 20


def series(value, minutes=30):
    return [(at, value(at)) for at in range(0, minutes * 60, 2)]


def verdict_of(figure, value, minutes=30):
    return judge(Record(minutes * 60, {"dns": {figure: series(value, minutes)}}, {}, {}))


def healthy_memory(seed):
    """A warm-up, noise, bursts in a tenth of the samples, and two lasting steps at any times."""
    chance = random.Random(seed)
    steps = [(chance.uniform(0, 1800), chance.uniform(0, 7)) for _ in range(2)]
    warm_up = chance.uniform(5, 100)

    def value(at):
        burst = chance.uniform(0, 30) if chance.random() < 0.1 else 0
        stepped = sum(size for since, size in steps if at > since)
        return MB * (100 - 40 * math.exp(-at / warm_up) + chance.gauss(0, 0.2) + burst + stepped)

    return value


@pytest.mark.parametrize("seed", SEEDS)
def test_warm_up_noise_and_steps_pass_but_hide_no_leak_of_200_kb_a_minute(seed):
    healthy = healthy_memory(seed)
    assert verdict_of(MEMORY, healthy).word == "passed"
    assert verdict_of(MEMORY, lambda at: healthy(at) + 0.2 * MB * at / 60).word == "failed"


@pytest.mark.parametrize("minutes", [3, 10, 30])
def test_a_leak_of_152_mb_in_eight_minutes_fails_also_if_three_members_share_it(minutes):
    [failure] = verdict_of(MEMORY, lambda at: MB * (98 + 152 / 3 * at / 480), minutes).failures
    assert failure.startswith("dns: growth of resident memory: ")


def test_a_leak_fails_although_a_collection_frees_half_of_it_every_ten_minutes():
    assert verdict_of(MEMORY, lambda at: MB * (90 + at / 30 - at // 600 * 10)).word == "failed"


def test_a_fast_leak_fails_although_it_begins_in_the_last_minutes():
    assert verdict_of(MEMORY, lambda at: MB * (90 + max(0, at - 1400) / 5)).word == "failed"


def test_a_leak_at_each_restart_of_another_member_fails():
    assert verdict_of(MEMORY, lambda at: MB * (90 + at // 300 * 3)).word == "failed"


@pytest.mark.parametrize(("kept", "word"), [(1, "passed"), (5, "failed")])
def test_a_member_that_restarts_may_warm_up_in_each_life_but_not_need_more_in_each(kept, word):
    memory = series(lambda at: MB * (70 + at % 300 / 100 + at // 300 * kept))
    assert judge(Record(1800, {"m3": {MEMORY: memory}}, {}, {}, ["m3"])).word == word


def test_growth_that_ends_with_the_first_half_passes():
    assert verdict_of(MEMORY, lambda at: MB * (50 + min(at, 900) / 10)).word == "passed"


@pytest.mark.parametrize(
    ("figure", "each_minute"), [(DESCRIPTORS, 1), (THREADS, 0.5), (FILES, 0.5), (OTHER_BYTES, 0.2 * MB)]
)
def test_other_figures_may_vary_but_not_grow(figure, each_minute):
    chance = random.Random(0)
    assert verdict_of(figure, lambda _: each_minute * chance.randint(20, 26)).word == "passed"
    assert verdict_of(figure, lambda at: each_minute * (chance.randint(20, 26) + at // 60)).word == "failed"


@pytest.mark.parametrize("minutes", [3, 10, 30])
def test_files_that_are_deleted_in_turn_pass_with_any_period_and_phase(minutes):
    for seed in SEEDS:
        chance = random.Random(seed)
        period, phase = 10 ** chance.uniform(1, 3.3), chance.random()
        wal = [(at, WAL_FILE * (1 + (at / period + phase) % 1)) for at in range(minutes * 60)]
        files = [(at, 8 + int((at / period + phase) % 1 * 3)) for at in range(minutes * 60)]
        assert judge(Record(minutes * 60, {"m1": {LOG_BYTES: wal, FILES: files}}, {}, {})).word == "passed", seed


def test_a_wal_that_is_never_deleted_fails():
    assert verdict_of(LOG_BYTES, lambda at: 0.4 * MB * at).word == "failed"


@pytest.mark.parametrize(("peak", "word"), [(164, "passed"), (166, "failed")])
def test_a_member_stays_within_the_sizing_table(peak, word):
    assert judge(Record(1800, {}, {"m1": Peaks(10 * MB, peak * MB)}, {})).word == word


@pytest.mark.parametrize(("peak", "word"), [(89, "passed"), (90, "failed")])
def test_an_idle_agent_needs_less_than_90_mb(peak, word):
    assert judge(Record(1800, {}, {}, {}, idle_agent_memory=peak * MB)).word == word


@pytest.mark.parametrize(("ends_at", "word"), [(1800, "passed"), (1000, "void"), (0, "void")])
def test_a_run_is_void_if_a_load_did_too_little_in_the_second_half(ends_at, word):
    load = Load(2, series(lambda at: 1.5 * min(at, ends_at)))
    assert judge(Record(1800, {}, {}, {"locks": load})).word == word


def test_a_run_is_void_if_samples_are_missing():
    memory = series(lambda _: 100 * MB, minutes=24)
    assert judge(Record(1800, {"dns": {MEMORY: memory}}, {}, {})).gaps == ["dns: too few samples of resident memory"]


@pytest.mark.parametrize(("found", "failures"), [(20, 0), (50_000, 1)])
def test_cycles_fail_although_the_safety_net_keeps_the_memory_level(found, failures, monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    process = Process(monkeypatch)
    monkeypatch.setattr(garbage, "_collect", lambda: found)
    process.run(10, grows=10 * MB)
    [line] = caplog.records
    assert len(judge_log("m1", TextFormatter().format(line))) == failures
