# Builds the wheels and the image of a tag, as artifacts of the run. It publishes nothing.
name: release

on:
  push:
    tags: ["*"]

permissions:
  contents: read

jobs:
  wheel:
    runs-on: ubuntu-24.04
    # A wheel may need the glibc that it was built with, and the runner's is newer than Debian 12's.
    container: python:${{ matrix.python }}-bookworm
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14", "3.15"]
    env:
      PYTHON: python3 # otherwise, make prefers the system's
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make wheel
      - uses: actions/upload-artifact@v5
        with:
          name: wheel-${{ matrix.python }}
          path: dist/*.whl
          if-no-files-found: error

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make image
      - uses: actions/upload-artifact@v5
        with:
          name: image
          path: dist/etcdpy.tar
          if-no-files-found: error
