"""Counts the Python calls for each kind of request: `python -m bench.calls`.

Rates vary by more than most changes cost. These counts hardly depend on the machine, so a loss shows at once.
"""
