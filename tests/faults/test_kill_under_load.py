"""kill -9 of random members while clients write."""

from pathlib import Path

import pytest

from tests.jepsen.plans import Choice, plans
from tests.jepsen.run import execute


@pytest.mark.long  # `make jepsen-quick` kills members, too
@pytest.mark.timeout(180)
def test_killing_members_under_load_loses_nothing(tmp_path: Path) -> None:
    """In a short run, perhaps no local read is stale. That does not matter here."""
    choice = Choice(1, ["register", "set"], ["kill"], runs=1, seconds=15)
    [plan] = plans(choice)
    verdicts = execute(plan, tmp_path / "run", lambda _: None)
    del verdicts["register: stale local read found"]
    problems = [verdict.line(check) for check, verdict in verdicts.items() if verdict.conclusion != "passed"]
    assert not problems, f"{plan.command}: {problems}"
