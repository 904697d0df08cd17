"""Sums up the skipped tests by their reasons. pytest's `-rs` has a line for each place that skips, which makes a
hundred lines on a machine without Docker and Go."""

from collections import Counter


def pytest_terminal_summary(terminalreporter):
    reports = terminalreporter.stats.get("skipped", ())
    reasons = Counter(" ".join(report.longrepr[2].removeprefix("Skipped: ").split()) for report in reports)
    if reasons:
        terminalreporter.section("skipped, by reason")
    for reason, count in sorted(reasons.items()):
        terminalreporter.line(f"{count:5}  {reason}")
