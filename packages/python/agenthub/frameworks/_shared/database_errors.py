"""Recognizes the transient errors of database drivers by their classes and codes, without importing them. Pure."""

import errno

from agenthub._steps.service_errors import member

# These match the name of a class, or of one of its bases.
TRANSIENT_CLASSES = {
    # PEP 249, which SQL drivers, SQLAlchemy and Django follow
    *("OperationalError", "InterfaceError"),
    # SQLAlchemy
    "DisconnectionError",
    # asyncpg, during a failover
    "TargetServerAttributeNotMatched",
    # PyMongo
    "ConnectionFailure",
    # Redis Cluster
    *("ClusterError", "RedisClusterUnreachableError"),
}
# A connection exception, a deadlock or a conflict, insufficient resources, and a shutdown or a timeout.
TRANSIENT_SQLSTATES = "08", "40", "53", "57"
UNREACHABLE = errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ENETUNREACH, errno.ENETDOWN


def is_transient_database_error(error: BaseException) -> bool:
    """Adds to `has_outage_class`, which covers classes such as the `ConnectionError` of Redis."""
    return (
        any(each.__name__ in TRANSIENT_CLASSES for each in type(error).__mro__)
        or str(member(error, "sqlstate")).startswith(TRANSIENT_SQLSTATES)
        or member(error, "connection_invalidated") is True
        # Python has no subclass for an unreachable host, nor has asyncio one for a host whose addresses all fail.
        or (type(error) is OSError and (error.errno in UNREACHABLE or str(error).startswith("Multiple exceptions")))
    )
