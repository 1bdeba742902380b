/**
 * Agents that each have a connection, answer requests, and hold a long task: see ../protocol.ts. SIGUSR2 begins the next
 * round, and the agents send requests from the first round on. SIGALRM ends the requests, and then the long tasks.
 */
import { randomInt, randomUUID } from 'node:crypto';
import type * as Sdk from '../../../../src/client/index.ts';
import { messageOf } from '../../../../src/std/errors.ts';
import type { AgentsOptions } from '../protocol.ts';
import { Line, longMailbox } from '../protocol.ts';

const REQUESTS_PER_AGENT = 3;
/** Overload may make everything slower, so only the test has a time limit. */
const TIMEOUT_MS = 600_000;

const { sdk, addresses, names, recipients } = JSON.parse(process.argv[2]!) as AgentsOptions;
const { connect } = (await import(sdk)) as typeof Sdk;
const finished = Promise.withResolvers<void>();
// On a busy machine, simultaneous handshakes delay each other beyond their timeout, in every attempt.
const hubs = await Array.fromAsync(names, startAgent);
let round = 0;
let unanswered = new Set<string>();
let isFinishing = false;
let senders: Promise<void>[] = [];

process.on('SIGUSR2', () => {
  unanswered = new Set(names);
  if (++round > 1) return;
  senders = hubs.flatMap((hub, index) =>
    Array.from({ length: REQUESTS_PER_AGENT }, () => sendRequests(hub, names[index]!)),
  );
});
process.on('SIGALRM', () => void finish());
process.stdout.write(Line.ready);

async function startAgent(name: string, index: number): Promise<Sdk.Hub> {
  const first = index % addresses.length;
  const hub = await connect({
    address: [...addresses.slice(first), ...addresses.slice(0, first)].join(),
    agent: name,
    logger: false,
    connectTimeoutMs: TIMEOUT_MS,
    publishTimeoutMs: TIMEOUT_MS,
  });
  await hub.work(name, (task) => `${name} answers ${task.text()}`, { concurrency: 10 });
  await hub.work(longMailbox(name), async (_task, { signal }) => {
    const onAbort = (): void => report(`the long task of ${name} was aborted: ${messageOf(signal.reason)}`);
    signal.addEventListener('abort', onAbort);
    process.stdout.write(`${Line.started}${name}\n`);
    await finished.promise;
    signal.removeEventListener('abort', onAbort);
    return name;
  });
  return hub;
}

async function sendRequests(hub: Sdk.Hub, name: string): Promise<void> {
  for (;;) {
    if (isFinishing) return;
    const [to, payload, sentIn] = [recipients[randomInt(recipients.length)]!, randomUUID(), round];
    try {
      const answer = (await hub.request({ to, payload })).text();
      if (answer !== `${to} answers ${payload}`) report(`${name} got a wrong answer from ${to}: ${answer}`);
    } catch (error) {
      return report(`a request of ${name} to ${to} failed: ${messageOf(error)}`);
    }
    if (sentIn === round && unanswered.delete(name) && unanswered.size === 0)
      process.stdout.write(Line.answered(round));
  }
}

async function finish(): Promise<void> {
  isFinishing = true;
  await Promise.all(senders);
  finished.resolve();
  process.stdout.write(Line.finished);
}

function report(problem: string): void {
  process.stdout.write(`${Line.problem}${problem}\n`);
}
