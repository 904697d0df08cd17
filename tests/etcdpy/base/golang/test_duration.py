"""Go's durations. The catalog and the registrar read them from requests and from containers."""

import pytest

from etcdpy.base.golang.duration import parse_duration


@pytest.mark.parametrize(
    ("text", "seconds"), [("0", 0), ("1m30s", 90), ("-1.5h", -5400), ("+.5s", 0.5), ("2.ms", 0.002)]
)
def test_durations(text, seconds):
    assert parse_duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["", "-", "5", "s", ".s", "1s5", "1s 5s", "1..s", "1d"])
def test_other_texts_are_refused(text):
    with pytest.raises(ValueError, match="invalid duration"):
        parse_duration(text)


@pytest.mark.parametrize("part", ["1", "1.", "11ms"])
def test_a_long_text_does_not_hang_the_process(part):
    with pytest.raises(ValueError, match="invalid duration"):
        parse_duration(part * 100_000 + "x")
