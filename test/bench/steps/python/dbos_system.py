"""DBOS on PostgreSQL. Workflows are called directly and in threads, which is faster than a queue or asyncio."""

from concurrent.futures import ThreadPoolExecutor

from dbos import DBOS
from meter import RESULT, Meter, Options

meter: Meter


@DBOS.step()
def answer():
    return RESULT


@DBOS.workflow()
def agent(steps):
    for _ in meter.timed(steps):
        answer()


def launch(options: Options):
    url = f"postgresql://postgres@127.0.0.1:{options['port']}/bench"
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR"})
    DBOS.launch()


def loop(options: Options):
    global meter
    launch(options)
    meter = Meter(options)

    def repeat(_):
        while not meter.is_over:
            agent(options["steps"])

    with ThreadPoolExecutor(options["tasks"]) as pool:
        list(pool.map(repeat, range(options["tasks"])))
    DBOS.destroy()
    return meter.figures()
