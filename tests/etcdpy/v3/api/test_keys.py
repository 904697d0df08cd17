"""Reads and writes over HTTP, and the limits of transactions and of their answers."""

from __future__ import annotations

from tests.support.http_fakes import Api, run
from tests.support.v3 import refusal, result

READ = {"requestRange": {"key": "a"}}
LARGE = {"key": "a", "value": "x" * 1_000_000}
TOO_MANY = (400, "too many operations in txn request")


def test_values_that_are_not_sent_do_not_count_for_the_size_of_an_answer() -> None:
    async def scenario(api: Api) -> None:
        await result(api, "kv/put", LARGE)
        answer = await result(api, "kv/txn", {"success": [{"requestRange": {"key": "a", "keys_only": True}}] * 100})
        assert len(answer["responses"]) == 100

    run(scenario)


def test_a_write_with_a_too_large_answer_says_that_it_was_applied() -> None:
    async def scenario(api: Api) -> None:
        await result(api, "kv/put", LARGE)
        _, text = await refusal(api, "kv/txn", {"success": [READ] * 100})
        assert "applied" not in text
        _, text = await refusal(api, "kv/txn", {"success": [*[READ] * 100, {"requestPut": {"key": "b"}}]})
        assert text.endswith("; the request was applied")
        assert (await result(api, "kv/range", {"key": "b"}))["count"] == "1"

    run(scenario)


def test_a_flag_limits_the_operations_of_a_transaction() -> None:
    async def scenario(api: Api) -> None:
        await result(api, "kv/txn", {"success": [READ] * 3})
        assert await refusal(api, "kv/txn", {"success": [READ] * 4}) == TOO_MANY

    run(scenario, max_txn_ops=3)


def test_nested_transactions_have_a_common_limit() -> None:
    async def scenario(api: Api) -> None:
        inner = {"requestTxn": {"success": [READ] * 50}}
        await result(api, "kv/txn", {"success": [inner] * 40})
        assert await refusal(api, "kv/txn", {"success": [inner] * 42}) == TOO_MANY

    run(scenario)


def test_keys_are_written_read_and_deleted() -> None:
    async def scenario(api: Api) -> None:
        assert await result(api, "kv/put", {"key": "a", "value": "1"}) == {}
        pair = {"key": "a", "value": "1", "create_revision": "2", "mod_revision": "2", "version": "1"}
        assert await result(api, "kv/range", {"key": "a"}) == {"kvs": [pair], "count": "1"}
        assert await result(api, "kv/deleterange", {"key": "a", "prev_kv": True}) == {
            "deleted": "1",
            "prev_kvs": [pair],
        }
        assert await result(api, "kv/range", {"key": "a"}) == {}

    run(scenario)
