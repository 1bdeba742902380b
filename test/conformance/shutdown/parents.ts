/**
 * With the variable `PARENTS`, a worker runs a parent. Each run appends "run " to the file `<payload>.<id>`. Unless its id begins
 * with `plain`, the parent then has the step `list`, which appends its name. It emits "begin ", and requests sub-tasks in the
 * mailbox `parts`, with the payload `<id>/<key>`. It emits "end" and returns their results, with "-" for a failure.
 *
 * | id         | sub-tasks                                                                                |
 * | ---------- | ---------------------------------------------------------------------------------------- |
 * | `all`      | the keys 0 to 149 at once                                                                |
 * | `pool`     | the same, eight at a time                                                                |
 * | `race`     | the keys 0 and 1, of which the first result counts                                       |
 * | `upload`   | publishes `sent` and requests `file`, with the file `<payload>.file`; then the key 0     |
 * | `keyless`  | one without a key                                                                        |
 * | `in-step`  | the key 0, inside a step                                                                 |
 * | `progress` | the key 0, with a callback                                                               |
 * | `timeout`  | the key 0, with a timeout                                                                |
 * | `saved`    | the key 0, after it has saved a state                                                    |
 * | `cost`     | the key 0, after it has reported a cost                                                  |
 * | any other  | the key 0                                                                                |
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { expect } from '@jest/globals';
import type { Handler } from '../../../src/client/index.ts';
import { PermanentError } from '../../../src/client/index.ts';
import { until } from '../../support/inbox.ts';
import { Pod } from './pod.ts';
import type { WorkerProgram } from './workers.ts';

const HOUR = 3_600_000;
const KEYS = Array.from({ length: 150 }, (_, key) => key);
const FAILING_KEY = '7';
const ALL_RESULTS = KEYS.map((key) => (`${key}` === FAILING_KEY ? '-' : key)).join();
/** A replay might repeat their work, or change their outcome. */
const STAYING = ['plain', 'keyless', 'in-step', 'progress', 'timeout', 'saved', 'cost', 'limited'];

/** A pod whose sub-tasks end when the test opens them. */
class ParentsPod extends Pod {
  /** The payloads of the sub-tasks that have run. */
  readonly started: string[] = [];
  private readonly gates = new Map<string, PromiseWithResolvers<void>>();

  override async start(worker: WorkerProgram): Promise<void> {
    await super.start(worker, 600, { settings: { PARENTS: '1' } });
    await this.hub.work('parts', this.part, { concurrency: 1000 });
  }

  /** Publishes a parent, and waits until these sub-tasks run. */
  async runParent(id: string, keys: readonly number[] = [0]): Promise<void> {
    const maxRunMs = id === 'limited' ? HOUR : undefined;
    await this.hub.publish({ to: 'jobs', id, payload: this.gate, maxAttempts: 1, maxRunMs, retain: true });
    await this.untilStarted(...keys.map((key) => `${id}/${key}`));
  }

  async untilStarted(...names: string[]): Promise<void> {
    await Promise.race([until(() => names.every((name) => this.started.includes(name))), this.exited]);
  }

  open(...names: string[]): void {
    for (const name of names) this.gateOf(name).resolve();
  }

  async untilSuspended(id: string): Promise<void> {
    await this.untilState(id, 'delayed');
    expect(await this.hub.getTask({ mailbox: 'jobs', id })).toMatchObject({
      waitsFor: 'subtasks',
      attempts: 0,
    });
  }

  /** Expects the result, the notes of the handler, and that readers have got the output once. */
  async expectResult(id: string, result: string, notes: string): Promise<void> {
    const seen = { id, output: '', result: '', notes: '', warnings: [] as unknown[] };
    for await (const event of this.hub.events({ mailbox: 'jobs', id })) {
      if (event.kind === 'output') seen.output += event.content.text();
      if (event.kind === 'end') seen.result = event.result.error || event.result.text();
    }
    seen.notes = readFileSync(`${this.gate}.${id}`, 'utf8').trim();
    seen.warnings = [...(await this.hub.getTask({ mailbox: 'jobs', id }))!.replayWarnings];
    expect(seen).toEqual({ id, output: 'begin end', result, notes, warnings: [] });
  }

  async expectQuietExit(): Promise<void> {
    expect((await this.exited).stderr).not.toMatch(/warn|error|waiting/i);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.hub?.close({ graceMs: 0 });
    await super[Symbol.asyncDispose]();
  }

  private gateOf(name: string): PromiseWithResolvers<void> {
    if (!this.gates.has(name)) this.gates.set(name, Promise.withResolvers());
    return this.gates.get(name)!;
  }

  private readonly part: Handler = async (task, { ask, sleep }) => {
    const name = Buffer.concat(await Array.fromAsync(task.open())).toString();
    const [id, key] = name.split('/');
    this.started.push(name);
    if (id === 'plain-asks') return ask('Go?', { answer: {} });
    if (id === 'plain-sleeps') return sleep(HOUR);
    await this.gateOf(name).promise;
    if (key === FAILING_KEY) throw new PermanentError('unreadable');
    return key;
  };
}

/** A worker that keeps running suspends a fan-out, and the ends of its sub-tasks replay it once. */
export async function suspendAfterQuiet(worker: WorkerProgram): Promise<void> {
  await using pod = new ParentsPod();
  await pod.start(worker);
  await pod.runParent('plain-asks');
  await pod.runParent('all', KEYS);
  await pod.untilSuspended('all');
  const { tasks } = (await pod.hub.taskTree({ mailbox: 'jobs', id: 'plain-asks' }))!;
  expect(tasks.map(({ state }) => state)).toEqual(['running', 'suspended']);

  for (const key of KEYS) {
    pod.open(`all/${key}`);
    // Spreads the ends over time.
    if (key % 5 === 0) await pod.hub.request({ to: 'helper' });
  }
  await pod.expectResult('all', ALL_RESULTS, 'run list run');
  await pod.terminate();
  await pod.expectQuietExit();
}

/** A stopping worker gives up the parents that it can, and finishes the others. */
export async function suspendAtShutdown(worker: WorkerProgram): Promise<void> {
  await using pod = new ParentsPod();
  await pod.start(worker);
  writeFileSync(`${pod.gate}.file`, 'upload/file');
  pod.open('upload/file');
  await Promise.all([...STAYING, 'plain-asks', 'plain-sleeps'].map((id) => pod.runParent(id)));
  await Promise.all([
    pod.runParent('upload'),
    pod.runParent('race', [0, 1]),
    pod.runParent('pool', KEYS.slice(0, 8)),
  ]);
  rmSync(`${pod.gate}.file`);

  await pod.terminate();
  await pod.untilSuspended('upload');
  // A thread that continues at once may have been working, so its task is delivered again.
  for (const id of ['race', 'pool'])
    await until(async () => (await pod.hub.getTask({ mailbox: 'jobs', id }))?.state !== 'running');
  for (const id of ['plain-asks', 'plain-sleeps']) await pod.expectQueued(id);
  pod.open(...STAYING.map((id) => `${id}/0`));
  for (const id of STAYING) await pod.expectResult(id, '0', id === 'plain' ? 'run' : 'run list');
  await pod.expectQuietExit();

  pod.startWorker();
  pod.open('race/1', 'upload/0', 'pool/1');
  await pod.expectResult('race', '1', 'run list run');
  await pod.expectResult('upload', '0', 'run list run');
  await pod.untilStarted('pool/8');
  pod.open(...KEYS.map((key) => `pool/${key}`));
  await pod.expectResult('pool', ALL_RESULTS, 'run list run');
  expect(pod.started.filter((name) => name === 'upload/file')).toHaveLength(2);
}
