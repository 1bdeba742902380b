import type { Erasure } from '../client/queries/erasures.ts';
import { ErasureClient } from '../client/queries/erasures.ts';
import { shortDuration } from '../std/duration.ts';
import type { Caller } from './caller.ts';
import type { Cli } from './cli.ts';
import type { Command } from './command.ts';
import { count, pastTime, time } from './output/format.ts';
import { note, warn } from './output/output.ts';

/** Describes the values of `--until`. */
export const STAGES_HELP =
  'started: it is durable; deleted: no API returns the data; done: the bytes are gone, unless there are warnings';

const STATES: Readonly<Record<Erasure['state'], string>> = {
  deleting: 'deleting: the tasks are being found, cancelled and deleted',
  scrubbing: 'scrubbing: no API returns the data, and its bytes are being removed',
  done: "done: the bytes are gone from AgentHub's files",
  unknown: 'unknown to this version',
};

/** A client that reports each change on standard error while it waits. */
export function erasureClient(cli: Cli, broker: Caller): ErasureClient {
  let lastReport = '';
  return new ErasureClient(broker, cli.clock, ({ id, dryRun, state, waitingFor }, error) => {
    if (error) return cli.warnOnce(`${error.message}; still waiting`);
    if (dryRun && waitingFor === '') return;
    const subject = dryRun ? 'the dry run is counting' : `erasure ${id} is ${state}`;
    const report = waitingFor === '' ? subject : `${subject}, and waits for: ${waitingFor}`;
    if (report !== lastReport) note(cli.terminal.stderr, report);
    lastReport = report;
  });
}

/** Prints the status of an erasure or of a dry run, and its warnings. */
export function showErasure(cli: Cli, command: Command, erasure: Erasure): void {
  const { id, dryRun, createdAtMs, deletedAtMs, doneAtMs } = erasure;
  const now = cli.clock.now();
  const times = {
    started: pastTime(createdAtMs, now),
    deleted: deletedAtMs && pastTime(deletedAtMs, now),
    done: doneAtMs && pastTime(doneAtMs, now),
    due: dueText(erasure, now),
  };
  cli.output(command).item(erasureView(erasure), {
    id,
    state: stateText(erasure),
    selects: erasure.selects,
    tasks: count(erasure.tasks),
    unfinished: count(erasure.unfinished),
    'requested by': erasure.requestedBy,
    ...(dryRun ? {} : times),
    'waiting for': erasure.waitingFor,
    'out of reach': erasure.outOfReach?.join('; '),
  });
  for (const warning of erasure.warnings) warn(cli.terminal.stderr, warning);
}

function stateText({ state, dryRun, tasks, warnings }: Erasure): string {
  if (dryRun) return `dry run, ${state === 'done' ? 'done' : 'counting'}: nothing is erased`;
  if (state === 'deleting' || state === 'unknown') return STATES[state];
  if (tasks === 0) return `${state}: no task matched`;
  return warnings.length > 0 ? `${state}: data may remain; read the warnings` : STATES[state];
}

/** An erasure as JSON, with the fields of the HTTP API. */
export function erasureView(erasure: Erasure): object {
  const { createdAtMs, dueAtMs, deletedAtMs, doneAtMs, waitingFor, ...same } = erasure;
  return {
    ...same,
    createdAt: time(createdAtMs),
    dueAt: time(dueAtMs),
    deletedAt: deletedAtMs && time(deletedAtMs),
    doneAt: doneAtMs && time(doneAtMs),
    waitingFor: waitingFor || undefined,
  };
}

/** When an erasure is due; '' once it is done. */
export function dueText({ state, dueAtMs }: Erasure, now: number): string {
  if (state === 'done') return '';
  const distance = shortDuration(Math.abs(dueAtMs - now));
  return `${time(dueAtMs)} (${dueAtMs >= now ? `in ${distance}` : `overdue by ${distance}`})`;
}
