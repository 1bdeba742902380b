import os

from prerequisites import require

require(
    "TEST_BROKER" in os.environ,
    "the brokers and packages that jest prepares",
    "make test TESTS=sdks/python-sdk && make test-extended TESTS=release/python-sdk",
)
