"""Every public exception reaches another process as it was, as Celery and `multiprocessing` need."""

import importlib
import inspect
import pickle

import pytest

import cluster
from tests.compatibility.offered import MODULES, PACKAGES

SAMPLES = {"int": 7, "bool": True, "Mapping[str, str] | None": {"url": "refused"}}


def public_errors():
    for module in map(importlib.import_module, (*PACKAGES, *MODULES)):
        for name in getattr(module, "__all__", dir(module)):
            kind = getattr(module, name)
            is_error = inspect.isclass(kind) and issubclass(kind, Exception)
            if is_error and (module.__name__ not in MODULES or kind.__module__ == module.__name__):
                yield kind


def example_of(kind):
    if not inspect.isfunction(kind.__init__):
        return kind("a reason")
    _, *parameters = inspect.signature(kind.__init__).parameters.values()
    return kind(**{one.name: SAMPLES.get(one.annotation, one.name) for one in parameters})


@pytest.mark.parametrize("kind", dict.fromkeys(public_errors()))
def test_an_error_keeps_its_class_message_and_attributes(kind):
    error = example_of(kind)
    error.add_note("a note")
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), copy.args) == (kind, str(error), error.args)
    assert getattr(copy, "__dict__", None) == getattr(error, "__dict__", None)  # compiled classes have none


@pytest.mark.parametrize("error", [cluster.Stopped(), cluster.NotCapable("0.2", "0.1"), cluster.CheckpointFailed("x")])
def test_the_error_of_a_request_is_rebuilt_from_its_args_as_celery_does_with_json(error):
    copy = type(error)(*error.args)
    assert (str(copy), copy.text) == (str(error), error.text)
