"""The declared state of the agents in this folder, which use only the API of release 0.4.0."""

from dataclasses import dataclass, field

import shop

from agenthub import current_job


@dataclass
class Order:
    id: str
    # Large enough for a patch, which release 0.4.0 can't read.
    notes: str = "." * 2000


@dataclass
class Case:
    customer: str = "Ann"
    limit: int = 100
    orders: list[Order] = field(default_factory=list)

    async def look_up_order(self, order_id):
        self.orders.append(Order(order_id))
        return await shop.look_up_order(order_id)

    async def refund(self, euros):
        """The shop gets the right id only if the state has the order exactly once."""
        self.orders[0].notes += "refunded"
        return await shop.refund(",".join(each.id for each in self.orders), euros, key=current_job().step_key)


async def ask_policy(question: str) -> str:
    """Asks about the shop's policy."""
    return await shop.post("policy", question)
