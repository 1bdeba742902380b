"""DBOS on PostgreSQL. Workflows are called directly, which is faster than through a queue."""

from concurrent.futures import ThreadPoolExecutor

import uvloop
from dbos import DBOS
from meter import RESULT, Meter, Options, keep_running

meter: Meter


@DBOS.step()
def answer():
    return RESULT


@DBOS.step()
async def answer_async():
    return RESULT


@DBOS.workflow()
def agent(steps):
    for _ in meter.timed(steps):
        answer()


@DBOS.workflow()
async def agent_async(steps):
    for _ in meter.timed(steps):
        await answer_async()


def launch(options: Options):
    url = f"postgresql://postgres@127.0.0.1:{options['port']}/bench"
    DBOS(
        config={"name": "bench", "system_database_url": url, "sys_db_pool_size": options["pool"], "log_level": "ERROR"}
    )
    DBOS.launch()


def loop(options: Options):
    global meter
    launch(options)
    meter = Meter(options)

    def repeat(_):
        while not meter.is_over:
            agent(options["steps"])

    if options["threads"]:
        with ThreadPoolExecutor(options["tasks"]) as pool:
            list(pool.map(repeat, range(options["tasks"])))
    else:
        uvloop.run(keep_running(options, meter, lambda: agent_async(options["steps"])))
    DBOS.destroy()
    return meter.figures()


def pydantic_ai(options: Options):
    # Imported here, so that the other load does not have the framework on its heap.
    from bench_agent import create_run, look_up, measure
    from pydantic_ai.durable_exec.dbos import DBOSDurability

    # DBOS records the call of a tool only if the tool is a step.
    run = DBOS.workflow()(create_run(DBOSDurability(), tool=DBOS.step()(look_up)))
    launch(options)
    figures = uvloop.run(measure(options, run))
    DBOS.destroy()
    return figures
