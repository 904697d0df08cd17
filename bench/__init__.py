"""The benchmark compares etcdpy with etcd on one machine. It uses only the public HTTP API.

`python -m bench` measures everything, and `python -m bench --quick` less.
docs/project/benchmarks.md describes the method.
Nothing here imports the product: the benchmark starts it as a program, like etcd.
"""
