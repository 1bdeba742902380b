"""The requester of a hub's requests."""

from agenthub._connection.link import Link

# How long the first request waits for the broker to name the requester.
WELCOME_S = 2.0


class RequesterName:
    """The hub's agent, or the requester that the policy gives the caller. It never changes after the first call.

    Only a hub with credentials and without an agent name `asks_broker`.
    """

    def __init__(self, link: Link, agent: str, *, asks_broker: bool) -> None:
        self._link = link
        self._agent = agent
        self._name = "" if asks_broker else agent

    def __call__(self) -> str:
        if not self._name:
            link = self._link
            with link.lock:
                link.lock.wait_for(lambda: link.session_id or link.terminated.is_set(), WELCOME_S)
                self._name = self._name or link.last_welcome.own_requester or self._agent
        return self._name
