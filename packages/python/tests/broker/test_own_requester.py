from agenthub import Hub
from agenthub.testing import LocalBroker

POLICY = """
rules:
  - { who: ['group:staff'], be: ['#caller'], publish: ['type:whoami'] }
  - { who: ['token:worker'], be: [worker], work: ['type:whoami'] }
"""


def test_a_hub_without_an_agent_name_requests_as_its_user(tmp_path):
    user_token, worker_token = "the-token-of-a-user", "the-token-of-a-worker"
    (tmp_path / "tokens").write_text(f"{user_token} ann staff\n{worker_token} worker")
    (tmp_path / "policy.yaml").write_text(POLICY)
    flags = ["--auth-tokens-file", str(tmp_path / "tokens"), "--auth-policy-file", str(tmp_path / "policy.yaml")]
    with LocalBroker(flags=flags) as broker, Hub(broker.address, "worker", worker_token) as worker:
        worker.work("type:whoami", lambda task, job: task.requester)
        with Hub(broker.address, token=user_token) as hub:
            assert hub.request("type:whoami").result(60).payload == b"token:ann"
