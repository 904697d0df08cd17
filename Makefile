# Each target installs what it needs into .venv. `make check` writes nothing outside .venv.

# Prefers the system's Python to the one on PATH, if it has venv and the C headers. Distributions build Python with
# profile-guided optimisation, pyenv often does not, and then reads are a quarter slower (docs/expect/performance.md).
PYTHON ?= $(shell for python in /usr/bin/python3 python3; do $$python -c 'import ensurepip, os, sys, sysconfig; \
	sys.exit(sys.version_info < (3, 11) or not os.path.exists(sysconfig.get_path("include") + "/Python.h"))' \
	2>/dev/null && echo $$python && exit; done; echo python3)
SEEDS ?= 20
REQUESTS ?= 2000
STEPS ?= 5000
SECONDS ?= 60
MINUTES ?= 30
SINGLE ?= 300
CHANGES ?= 1000
CLUSTER ?= 100
JOBS ?= $(if $(filter test-etcd,$@),$(shell nproc),4)
SUITE ?= trixie
FAULT_TESTS := tests/faults tests/security
BIN := .venv/bin
PYTEST := $(BIN)/python -m pytest -rfE --durations=10
USUAL_TESTS := -n $(JOBS) --dist loadfile $(addprefix --ignore=,$(FAULT_TESTS) tests/docker tests/programs tests/etcd)
MEMBERS := infra1 infra2 infra3
HAS_GO := $(shell command -v go)
ETCD_PROGRAMS := $(addprefix build/etcd-,3.5.36/etcdctl 3.5.36/etcdutl 3.6.5/etcd 3.6.5/etcdutl \
	3.7.5/etcd 3.7.5/etcdctl 3.7.5/etcdutl)
ETCD_SUITES := $(patsubst %,build/etcd-tests-%/ready,3.5.36 3.7.5 kubernetes)
COMPILE := $(BIN)/python -m tools.compile
# macOS has no program `setsid`. It also has GNU make 3.81 and bash 3.2, so `make run` uses nothing newer.
SETSID := $(BIN)/python -I -S -c 'import os, sys; os.setsid(); os.execv(sys.argv[1], sys.argv[1:])'
PIP_INSTALL := $(BIN)/python -m pip install --quiet --disable-pip-version-check

# Without cached bytecode, each member and each command in the tests starts a second later.
unexport PYTHONDONTWRITEBYTECODE
export RUFF_CACHE_DIR := .venv/cache/ruff
export MYPY_CACHE_DIR := .venv/cache/mypy

.PHONY: help run registry kube test test-unit test-long test-programs test-etcd test-platform test-oldest test-newest test-all programs test-compiled test-faults test-docker test-debian install compiled guided wheel image sim sim-mutants check fix docs reference clean lock conformance conformance-v3 etcd-v3 conformance-record bench bench-quick bench-calls bench-clients bench-dns bench-registry jepsen jepsen-quick chaos restless powercuts fuzz soak

help:
	@echo 'make run                 start a cluster of three members (HTTPS ports 2379, 22379, 32379)'
	@echo 'make registry            find containers by name: a cluster, the registrar, DNS, the catalog and two containers'
	@echo 'make kube                run a Kubernetes control plane on the cluster'
	@echo 'make test                run the quick tests; JOBS=4'
	@echo 'make test-unit           run only the quick tests that start no process'
	@echo 'make check               check format, style, types and imports, without changing files'
	@echo 'make fix                 correct format and style where possible'
	@echo 'make docs                build the manual as a site in build/docs/site, and fail on a broken link'
	@echo 'make reference           rewrite docs/reference from the code'
	@echo 'make install             install everything into .venv'
	@echo 'make clean               delete .venv, build/ and caches, but keep ./data and ./pki'
	@echo 'make compiled            compile the performance-critical modules into build/'
	@echo 'make guided              the same with profile-guided optimisation, which takes three times the CPU time'
	@echo 'make wheel               pack the guided modules into a wheel in dist/, for machines without a compiler'
	@echo 'make image               build the Docker image, and save it as dist/etcdpy.tar for other hosts'
	@echo 'make lock                update requirements*.txt to the newest versions'
	@echo
	@echo 'More tests:'
	@echo 'make test-long           run the costly tests, the comparisons with etcd, and the tests of our own tools'
	@echo 'make test-programs       test with etcdctl, Kubernetes, Traefik and other real programs'
	@echo 'make programs            get these programs into build/, with Go and micromamba'
	@echo "make test-etcd           run etcd's own test suites against etcdpy, with Go; ONLY='3.5.36 and Auth' JOBS=2"
	@echo 'make test-compiled       run the server tests and the long tests with compiled modules'
	@echo 'make test-faults         test power cuts, broken disks, wrong clocks and attacks on the ports'
	@echo 'make test-docker         test with real Docker daemons on simulated hosts (as root)'
	@echo 'make test-platform       run the tests that depend on the versions of Python, OpenSSL and Docker'
	@echo 'make test-oldest         test the main uses with the lowest allowed versions of the dependencies; USES=tests/e2e'
	@echo 'make test-newest         the same with their newest versions'
	@echo 'make test-debian         test on another Debian: as an ordinary user, then compiled; SUITE=trixie (as root)'
	@echo 'make test-all            all of the above, the simulator, jepsen and soak: the check before a release (as root)'
	@echo 'make sim                 simulate clusters with random faults; SEEDS=500 STEPS=5000, or a single SEED=7'
	@echo 'make sim-mutants         check that the simulation finds known bugs, and write tests/sim/MUTANTS.md; RESUME=1'
	@echo 'make conformance         send random requests to etcd and etcdpy, and compare; SEEDS=20 REQUESTS=2000'
	@echo 'make conformance-v3      the same for the v3 API, with etcd 3.7.5'
	@echo 'make etcd-v3             build etcd 3.5.36 with Go; tests and benchmarks compare the v3 API with it'
	@echo 'make conformance-record  record the expected answers of the conformance tests from a real etcd'
	@echo 'make jepsen              break real clusters on purpose, and check what clients saw: 30 runs of 60 s; SEED=1'
	@echo '                         WORKLOAD=register FAULT=kill RUNS=5 SECONDS=60 WATCHERS=1000'
	@echo 'make jepsen-quick        the same in less than three minutes: one run with several workloads and faults'
	@echo 'make chaos               the same with one fault: kill -9 of random members under load; SECONDS=60'
	@echo 'make restless            change containers while leader, registrar and Docker are killed; CHANGES=1000 (as root)'
	@echo 'make soak                check that memory, descriptors, threads and files level off; MINUTES=30 PLAIN=1 (as root)'
	@echo 'make fuzz                send random bytes to every parser; SECONDS=60'
	@echo 'make powercuts           simulate power cuts while clients write (as root); SINGLE=300 CLUSTER=100'
	@echo 'make bench               compare the performance with etcd, using the compiled modules'
	@echo 'make bench-quick         the same in less than two minutes, with less precise results'
	@echo 'make bench-calls         count the Python calls for each kind of request, and fail if there are more than recorded'
	@echo 'make bench-clients       compare the Python clients with python-etcd, python-etcd3 and aetcd'
	@echo 'make bench-dns           measure the DNS server for registered services'
	@echo 'make bench-registry      measure 10,000 registered instances and 1,000 watchers on one cluster'

# One honcho process for each member: a single honcho would stop all members as soon as one ends. SETSID gives each its
# own session, so that Ctrl-C or a closed terminal doesn't reach it directly: it gets one signal, from the trap.
# The compiler begins before the members, but gets only the processor time that they leave. It ends with them.
# honcho stops its member only after it has printed a line, so `tee` takes its output, also when the terminal or pipe is gone.
# Descriptor 9 holds the lock that keeps a second `make run` out. Only this shell and the honchos keep it open.
run: SHELL := bash
run: .venv/ready pki/issued
	@exec 9<.; $(BIN)/python -m tools.running 9 || exit 1; \
	exec > >(trap "" HUP INT PIPE QUIT TERM; exec tee /dev/null 9<&-); stopped=0 failed=0; \
	trap 'trap "" HUP INT QUIT TERM; stopped=1; kill $$honchos $$compiler $$announcer 2>/dev/null' HUP INT QUIT TERM; \
	$(COMPILE) --in-background 9<&- & compiler=$$!; disown; \
	for member in $$(sed -n 's/:.*//p' Procfile); do $(SETSID) $(BIN)/honcho start $$member & honchos="$$honchos $$!"; done; \
	$(BIN)/python -m examples.announce 9<&- & announcer=$$!; disown; \
	for honcho in $$honchos; do wait $$honcho || wait $$honcho || failed=1; done; \
	kill $$compiler $$announcer 2>/dev/null; exit $$((failed && !stopped))

registry: .venv/ready pki/issued
	@exec $(BIN)/python -m examples.registry

kube: .venv/ready pki/issued
	@exec $(BIN)/python -m examples.kube

# Four processes on two cores, because many tests wait. The tests of a file share their members, and stay together.
test: .venv/ready-dev
	$(PYTEST) $(USUAL_TESTS) -m 'not long'

test-unit: .venv/ready-dev
	$(PYTEST) $(USUAL_TESTS) -m 'not process and not long'

test-long: .venv/ready-dev
	$(PYTEST) $(USUAL_TESTS) -m long

test-programs: .venv/ready-dev .venv/openapi/ready programs
	$(PYTEST) -n $(JOBS) --dist loadfile tests/programs

test-etcd: .venv/ready-dev $(ETCD_PROGRAMS) $(ETCD_SUITES)
	$(PYTEST) -n $(JOBS) --maxschedchunk 1 tests/etcd $(if $(ONLY),-k '$(ONLY)')

# First the tests that call compiled modules in pytest's own process, then the remaining long tests. With `make test`,
# this covers all of USUAL_TESTS. tests/support/tiers.py assigns the marker `compiled`.
test-compiled: .venv/ready-dev compiled
	$(PYTEST) -p tests.compiled $(USUAL_TESTS)
	$(PYTEST) $(USUAL_TESTS) -m 'long and (both_builds or not compiled)'

test-faults: .venv/ready-dev
	$(PYTEST) -n $(JOBS) --dist loadfile $(FAULT_TESTS) -m 'not long'

test-docker: .venv/ready-dev
	$(PYTEST) tests/docker -m 'not long'

# What depends on the version of Python, OpenSSL, the C library or Docker.
test-platform: .venv/ready-dev
	$(PYTEST) -n 3 --dist loadfile $(addprefix tests/,cluster/tls cluster/process/test_forked.py cluster/storage/test_disk.py \
		cluster/storage/test_syncer.py etcdpy/base/pki etcdpy/server/process etcdpy/server/grpc etcdpy/server/http/test_app.py \
		etcdpy/client/test_tls.py etcdpy/client/test_connections.py etcdpy/client/test_host_programs.py \
		etcdpy/cli/test_child.py integration/test_https_clients.py integration/test_https_peers.py e2e/test_process.py \
		e2e/test_readme.py integration/test_no_garbage.py compatibility docker/test_two_hosts.py)

# Users don't have our locked versions. Each run resolves anew, in an environment of its own. The tools of the tests come
# from .venv, which is last on the path. On a newer Python, the lowest version is the first one that has a wheel for it.
USES ?= $(addprefix tests/,e2e/test_metrics.py cluster/embedded/test_versions.py $(addprefix etcdpy/, \
	cli/test_help.py cli/test_v3.py cli/test_top.py cli/test_pki.py cli/test_transfer.py cli/config/test_reading.py client/test_acquire.py registry/test_listening.py \
	registry/test_monitoring.py registry/containers/test_daemon.py server/http/test_parser.py \
	server/http/test_direct.py server/v3/auth/test_jwts.py))
test-oldest: RESOLUTION := lowest-direct
test-newest: RESOLUTION := highest
test-oldest test-newest: .venv/ready-dev
	$(BIN)/uv venv --quiet --clear --python $(BIN)/python .venv/$@
	ETCDPY_COMPILE=0 $(BIN)/uv pip install --python .venv/$@ --resolution $(RESOLUTION) --only-binary :all: --no-binary etcdpy \
		--editable '.[server,registry]'
	echo "$$PWD"/.venv/lib/python*/site-packages >"$$(echo .venv/$@/lib/python*/site-packages)/test-tools.pth"
	.venv/$@/bin/python -m pytest -rfE -p tests.support.old_click -n $(JOBS) --dist loadfile $(USES)

test-debian:
	.ci/debian $(SUITE) bash -c '.ci/ordinary-user test test-long && .ci/packages && make test-compiled test'

test-all: check test test-long test-oldest test-newest test-compiled test-programs test-etcd test-faults test-docker test-debian sim jepsen soak \
		build/docker/ready
	DAYS=365 $(PYTEST) tests/faults/aging
	$(PYTEST) $(FAULT_TESTS) tests/docker -m long
	COPIES=1000 $(PYTEST) tests/faults/test_harmed_archives.py
	.ci/debian $(SUITE) bash -c '.ci/packages && make test-faults test-docker'

sim: SEEDS = 500
sim: .venv/ready-dev
	$(BIN)/python -m tests.sim --steps $(STEPS) $(if $(SEED),--seed $(SEED),--seeds $(SEEDS))
	$(if $(SEED),,$(BIN)/python -m tests.sim.volumes --samples $(SEEDS))

sim-mutants: .venv/ready-dev
	$(BIN)/python -m tests.sim.proving $(if $(RESUME),--resume) $(if $(ONLY),--only $(ONLY))

install: .venv/ready-dev compiled

# On a machine without a compiler, these targets say so, and go on with plain Python. The next three fail there.
install chaos soak bench bench-quick bench-clients bench-dns bench-registry: COMPILE += --if-possible

compiled: .venv/ready-build
	@$(COMPILE)

guided: .venv/ready-build
	@$(COMPILE) --guided

wheel: .venv/ready-build
	@$(BIN)/python -m tools.wheel

image:
	docker build --tag etcdpy .
	mkdir -p dist
	docker save --output dist/etcdpy.tar etcdpy

check: .venv/ready-dev
	$(BIN)/ruff format --check
	$(BIN)/ruff check
	$(BIN)/mypy
	$(BIN)/mypy --platform darwin --cache-dir $(MYPY_CACHE_DIR)-darwin raft cluster etcdpy tools examples
	PYTHONDONTWRITEBYTECODE=1 $(BIN)/lint-imports --no-cache

fix: .venv/ready-dev
	$(BIN)/ruff check --fix
	$(BIN)/ruff format

reference: .venv/ready
	$(BIN)/python -m docs.tools.reference

docs: .venv/docs/ready
	.venv/docs/bin/python -m docs.tools.site

# Their own environments, because nothing else needs these packages, and Schemathesis would be a plugin of each pytest run.
.venv/docs/ready .venv/openapi/ready: .venv/%/ready: requirements-%.txt
	test -x $(@D)/bin/pip || $(PYTHON) -m venv $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --require-hashes --no-deps -r $<
	@touch $@

conformance: .venv/ready-dev
	$(BIN)/python -m tests.conformance.differential --seeds $(SEEDS) --requests $(REQUESTS)
	EXAMPLES=$$(($(REQUESTS) / 5)) $(BIN)/python -m pytest --timeout=0 -rs tests/conformance/test_framing.py

conformance-v3: .venv/ready-dev build/etcd-3.7.5/etcd
	$(BIN)/python -m tests.conformance.v3.differential --seeds $(SEEDS) --requests $(REQUESTS)

etcd-v3: $(if $(HAS_GO),build/etcd-3.5.36/etcd)
	@test -x build/etcd-3.5.36/etcd || echo 'Go is not installed, so etcd 3.5.36 is not built.'

programs: etcd-v3 $(if $(HAS_GO),$(ETCD_PROGRAMS) build/etcd-3.6.5/grpc-resolver) \
		$(if $(shell command -v micromamba),build/conda/bin/helm)
	@test -x build/conda/bin/helm || echo 'micromamba is not installed, so Kubernetes, Helm, Traefik and CoreDNS are missing.'

# $(call go_build,MODULE) builds the target from one of etcd's Go modules.
go_build = mkdir -p $(@D) && cd $(@D) && { test -f go.mod || echo 'module reference' >go.mod; } && \
	go get go.etcd.io/etcd/$(1)/v3@v$* && go build -o $(@F) go.etcd.io/etcd/$(1)/v3

build/etcd-%/etcd:
	$(call go_build,server)

build/etcd-%/etcdctl:
	$(call go_build,etcdctl)

build/etcd-%/etcdutl:
	$(call go_build,etcdutl)

# In the module of etcd, so that its packages are compiled already.
build/etcd-%/grpc-resolver: tests/programs/grpc_resolver/main.go | build/etcd-%/etcd
	cd $(@D) && go build -o $(@F) "$(CURDIR)/$<"

build/etcd-tests-%/ready: tests/etcd/build-suites $(wildcard tests/etcd/*/*.go)
	$< $* $(@D)
	@touch $@

# Docker 28 or later with Compose, for the long tests in tests/docker.
build/docker/ready: tests/docker/unpack-docker
	$< $(@D)
	@touch $@

build/conda/bin/helm:
	micromamba create --quiet --yes --prefix "$(CURDIR)/build/conda" --override-channels --channel conda-forge \
		kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4 cni-plugins prometheus traefik coredns docker-compose actionlint

conformance-record: .venv/ready-dev
	$(BIN)/python -m tests.conformance.record

fuzz: .venv/ready-dev
	$(BIN)/python -m tests.fuzz --seconds $(SECONDS)
	EXAMPLES=$$(($(SECONDS) * 50)) $(BIN)/python -m pytest --timeout=0 tests/etcdpy/server/v2/api/test_properties.py \
		tests/etcdpy/server/http/test_framing.py

jepsen: .venv/ready-dev
	@$(BIN)/python -m tests.jepsen --seconds $(SECONDS) $(if $(SEED),--seed $(SEED)) $(if $(WORKLOAD),--workload $(WORKLOAD)) \
		$(if $(FAULT),--fault $(FAULT)) $(if $(RUNS),--runs $(RUNS)) $(if $(BUG),--bug $(BUG)) $(if $(WATCHERS),--watchers $(WATCHERS))

chaos: .venv/ready-dev compiled
	@$(BIN)/python -m tests.jepsen --seconds $(SECONDS) --workload register,set --fault kill --runs 1 $(if $(SEED),--seed $(SEED))

jepsen-quick: .venv/ready-dev
	@$(BIN)/python -m tests.jepsen --quick $(if $(SEED),--seed $(SEED)) $(if $(BUG),--bug $(BUG))

restless: .venv/ready-dev
	$(BIN)/python -m tests.docker.restless --changes $(CHANGES)

soak: .venv/ready-charts $(if $(PLAIN),,compiled)
	@$(BIN)/python -m tests.soak --minutes $(MINUTES) $(if $(PLAIN),--plain)

powercuts: .venv/ready-dev
	$(BIN)/python -m tests.faults.powercut --single $(SINGLE) --cluster $(CLUSTER)

bench: .venv/ready-charts compiled programs
	$(BIN)/python -m bench
	$(BIN)/python -m bench.calls

bench-quick: .venv/ready-dev compiled
	$(BIN)/python -m bench --quick

bench-calls: .venv/ready-dev
	$(BIN)/python -m bench.calls

bench-clients: .venv/ready-dev compiled build/python-etcd3/ready
	$(BIN)/python -m bench.clients

# It can't be imported beside a current protobuf.
build/python-etcd3/ready:
	$(PYTHON) -m venv $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check etcd3==0.12.0 protobuf==3.20.3 grpcio==1.86.1
	@touch $@

bench-dns: .venv/ready-dev compiled
	$(BIN)/python -m bench.dns

bench-registry: .venv/ready-dev compiled programs
	$(BIN)/python -m bench.registry

clean:
	rm -rf .venv build dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	rm -rf tests/programs/node/node_modules
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

# Certificates for the members on this machine. Programs that trust pki/ca.pem trust every certificate that pki/ca-key.pem
# signs.
pki/ca.pem: | .venv/ready
	$(BIN)/etcdpyctl pki init --force

pki/issued: pki/ca.pem
	$(BIN)/etcdpyctl pki issue server $(MEMBERS) --host 127.0.0.1 --host localhost --host ::1 --force
	$(BIN)/etcdpyctl pki issue peer $(MEMBERS) --host 127.0.0.1 --force
	@touch $@

# The packages for `make run`, and the setuptools version that installs the checkout itself. Without bytecode for all of
# their modules, the first start is a quarter faster: Python compiles only those that it imports.
# It looks for pip, because `venv` leaves a Python without it if python3-venv is missing, or after Ctrl-C.
.venv/ready: requirements-run.txt pyproject.toml
	test -x $(BIN)/pip || $(PYTHON) -m venv .venv
	$(BIN)/python -m tools.packages requirements-run.txt
	ETCDPY_COMPILE=0 $(PIP_INSTALL) --no-build-isolation --no-deps -e .
	@(cd .venv && pwd -P) >$@

# The scripts in .venv have absolute paths. They fail in a moved checkout, and run the original's code in a copied one.
INSTALLED_IN := $(shell cat .venv/ready 2>/dev/null)
ifneq ($(INSTALLED_IN),)
ifneq ($(INSTALLED_IN),$(realpath .venv))
.PHONY: moved
.venv/ready: moved
moved:
	$(error This checkout was moved or copied, but .venv works only as $(INSTALLED_IN). Run `make clean`, which keeps data and pki)
endif
endif

# The tools for compiling and for wheels. `make run` installs them in the background, after its members have started.
.venv/ready-build: .venv/ready requirements.txt
	$(BIN)/python -m tools.packages requirements.txt
	@touch $@

# Without build isolation, because python-etcd is built from source with that setuptools version.
.venv/ready-dev: .venv/ready-build requirements-dev.txt
	$(PIP_INSTALL) --require-hashes --no-deps --use-pep517 --no-build-isolation -r requirements-dev.txt
	$(BIN)/python -m compileall -q -j 0 .venv/lib
	@touch $@

# For the charts of the benchmark and the soak test. The tests do without: no release of numpy has wheels for all Pythons.
.venv/ready-charts: .venv/ready-dev bench/requirements.txt
	$(BIN)/python -m tools.packages bench/requirements.txt
	@touch $@

PIP_COMPILE := .venv/lock/bin/pip-compile --quiet --upgrade --generate-hashes --allow-unsafe --strip-extras \
	--no-header --no-emit-index-url --no-emit-trusted-host --no-emit-find-links --no-emit-options \
	--annotation-style line
LOCKED := --build-deps-for editable --extra registry --extra server pyproject.toml

# Resolves versions from PyPI only, and ignores this machine's pip configuration.
lock: export PIP_CONFIG_FILE := /dev/null
lock: export PIP_FIND_LINKS :=
lock: export PIP_EXTRA_INDEX_URL :=
lock: .venv/ready
	$(PYTHON) -m venv .venv/lock
	.venv/lock/bin/python -m pip install --quiet --disable-pip-version-check pip-tools
	$(PIP_COMPILE) --extra run --output-file requirements.txt $(LOCKED)
	$(PIP_COMPILE) --extra checkout --constraint requirements.txt --output-file requirements-run.txt $(LOCKED)
	$(PIP_COMPILE) --extra checkout --extra run --extra dev --constraint requirements.txt --constraint requirements-run.txt \
		--output-file requirements-dev.txt $(LOCKED)
	$(PIP_COMPILE) --constraint requirements-dev.txt --output-file requirements-docs.txt requirements-docs.in
	$(PIP_COMPILE) --constraint requirements-dev.txt --output-file requirements-openapi.txt requirements-openapi.in
	$(PIP_COMPILE) --constraint requirements-dev.txt --output-file bench/requirements.txt bench/requirements.in
