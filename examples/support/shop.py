"""What the support agents share: their prompts, and the shop's API. Without SHOP_URL, the shop is simulated."""

import asyncio
import json
import os
from urllib.request import Request, urlopen

MODEL = os.environ.get("LLM_MODEL") or "gpt-5.4-mini"
# Who may approve a refund.
CLERKS = ["group:clerks"]
SUPPORT_PROMPT = "You support the customers of a shop. Look up the order and ask about the policy before you refund."
POLICY_PROMPT = "You know the policy of a shop: damaged goods are refunded in full within 30 days. Answer briefly."


async def look_up_order(order_id: str) -> str:
    simulated = f"Order {order_id}: one teapot for 40 euros, delivered three days ago."
    return await post("orders", {"order_id": order_id}) or simulated


async def refund(order_id: str, euros: int, *, key: str) -> str:
    """The shop makes only one refund for each idempotency key."""
    simulated = f"Refunded {euros} euros for order {order_id}."
    return await post("refunds", {"order_id": order_id, "euros": euros, "key": key}) or simulated


async def post(path: str, body: object) -> str | None:
    if not (url := os.environ.get("SHOP_URL")):
        return None
    request = Request(f"{url}/{path}", json.dumps(body).encode(), {"content-type": "application/json"})
    return await asyncio.to_thread(read, request)


def read(request: Request) -> str:
    with urlopen(request) as response:
        return str(response.read(), "utf-8")
