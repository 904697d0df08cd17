"""Reads a member's metrics."""

import re


def total(text, name, **labels):
    """The sum of the samples with these labels, in the text of `/metrics`."""
    samples = re.findall(rf"^{name}(\{{.*\}})? (\S+)$", text, re.MULTILINE)
    wanted = [f'{label}="{value}"' for label, value in labels.items()]
    return sum(float(value) for found, value in samples if all(one in found for one in wanted))


def scrape(member):
    return member.request("GET", "/metrics").body.decode()


def open_calls(member):
    text = scrape(member)
    return total(text, "grpc_server_started_total") - total(text, "grpc_server_handled_total")
