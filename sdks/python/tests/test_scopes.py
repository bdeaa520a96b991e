"""The gids that the client makes for a token with prefixes."""

import hashlib

import pytest

from handfast import Handfast, HandfastError
from handfast.testing import Node

BRANCHES = [{"name": "e", "resource": "events", "events": [{"stream": "shop-1", "type": "A"}]}]


def test_only_a_gid_that_the_client_made_gets_the_prefix():
    token = {"role": "operate", "sha256": hashlib.sha256(b"t").hexdigest(), "prefixes": "shop-"}
    with Node(settings={f"auth.tokens.shop.{key}": text for key, text in token.items()}) as node:
        with Handfast(node.url, token="t") as hf:
            with pytest.raises(HandfastError, match="prefixes"):
                hf.submit(BRANCHES, "given")
            assert hf.submit(BRANCHES).gid.startswith("shop-")
            assert hf.transaction().gid.startswith("shop-")
            hf.apply_saga({"name": "shop-note", "version": 1, "branches": BRANCHES})
        with Handfast(node.url, token="t") as hf:
            assert hf.run_saga("shop-note").gid.startswith("shop-")
        with Handfast(node.url, token="t") as hf:
            with hf.transaction() as tx:
                tx.add(BRANCHES[0])
            assert hf.get(tx.gid)["outcome"] == "committed"
