"""Starts PostgreSQL, and gives Django the settings of examples/databases."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile

import django
import psycopg
import pytest
from prerequisites import ROOT, require
from waiting import until

BIN = ROOT / ".tools/postgresql/bin"
EXAMPLES = ROOT / "examples/databases"
# PostgreSQL refuses to run as root, but must read its programs in the checkout, which may be below /root.
AS_NOBODY = [
    "setpriv",
    "--reuid=nobody",
    "--securebits=+no_setuid_fixup",
    "--inh-caps=+dac_override",
    "--ambient-caps=+dac_override",
]
require(BIN.exists(), "PostgreSQL", "make postgresql")

# The developer's own variables describe another server.
for name in [name for name in os.environ if name.startswith("PG")]:
    del os.environ[name]
os.environ.update(PGUSER="postgres", DJANGO_SETTINGS_MODULE="settings")
sys.path.insert(0, str(EXAMPLES))
django.setup()


@pytest.fixture(scope="session", autouse=True)
def admin():
    """A connection to a new server, which listens only on a socket in its folder."""
    wrapper = AS_NOBODY if os.getuid() == 0 else []
    with tempfile.TemporaryDirectory() as folder:
        if wrapper:
            shutil.chown(folder, "nobody")
        os.environ.update(PGHOST=folder, PGDATA=folder)
        flags = ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync"]
        subprocess.run([*wrapper, BIN / "initdb", *flags], check=True)
        flags = ["--fsync=off", "--listen_addresses=", f"--unix_socket_directories={folder}"]
        with subprocess.Popen([*wrapper, BIN / "postgres", *flags]) as server:
            try:
                until(lambda: subprocess.call([BIN / "pg_isready", "--quiet"]) == 0)
                with psycopg.connect(autocommit=True) as connection:
                    connection.execute((EXAMPLES / "schema.sql").read_text())
                    yield connection
            finally:
                server.send_signal(signal.SIGINT)


@pytest.fixture
def disconnect(admin):
    """A function that ends all other connections, as a restart of the server does."""
    return lambda: admin.execute(
        "select pg_terminate_backend(pid, 30000) from pg_stat_activity "
        "where backend_type = 'client backend' and pid <> pg_backend_pid()"
    )
