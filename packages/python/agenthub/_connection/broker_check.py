"""The only check of whether a broker is recent enough for this SDK. Pure."""

import re

import grpc

from agenthub._base.errors import HubError
from agenthub.v1 import session_pb2

MIN_LEVEL = 6
# These have that level too. Versions are not compared, because the option `service.version` can be any text.
OUTDATED_VERSIONS = "0.5.0", "0.6.0", "0.7.0"
OLD_RELEASE = re.compile(r"0\.[1-7]\.0")


def refusal_of(frame: session_pb2.ServerFrame) -> HubError | None:
    """The error that ends the session, if the frame shows that the broker or its cluster is too old."""
    if frame.HasField("welcome"):
        level, version = frame.welcome.level, frame.welcome.version
        if level < MIN_LEVEL or (level == MIN_LEVEL and version in OUTDATED_VERSIONS):
            runs = version if OLD_RELEASE.fullmatch(version) else f"feature level {level}"
            message = f"the broker runs {runs}, and this SDK needs 0.8.0 or later; upgrade the brokers first"
            return HubError(message, grpc.StatusCode.FAILED_PRECONDITION)
    # 0 means that there is no news.
    if 0 < frame.cluster_level < MIN_LEVEL:
        return HubError(
            f"the cluster runs at feature level {frame.cluster_level}, and this SDK needs level {MIN_LEVEL}; "
            "upgrade all brokers to 0.8.0 or later, and raise or remove cluster.featureLevel",
            grpc.StatusCode.FAILED_PRECONDITION,
        )
    return None
