"""Detection of cuts behind a load balancer. The shared scenarios cover a single broker behind nginx."""

from agenthub._connection.proxy_cuts import ProxyCutDetector


def test_resets_that_each_lead_to_another_broker_count_as_cuts_from_the_third_in_a_row():
    detector = ProxyCutDetector()
    detector.connected("a", resumed=False)
    cause = detector.watch()
    for broker in "bcd":
        assert cause() == ""
        detector.disconnected("Received RST_STREAM with error code 2")
        detector.connected(broker, resumed=True)
    assert "a proxy cut the session" in cause()
    assert detector.watch()() == ""
