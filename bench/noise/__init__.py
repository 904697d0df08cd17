"""A noisy client, and what quiet clients notice of it. `make bench` and `make jepsen` both use it.

    draws.py ──► trial.py ──┬──► stage.py     the data and the users that a draw needs
                            ├──► client.py    the noise, in its own process: calls.py through wires.py and line.py
                            ├──► others.py    clients that hold leases and locks, watch, write and read
                            └──► gauges.py    the members' memory, and the stalls of the machine

Members are named by their ports, and are always on loopback.
"""
