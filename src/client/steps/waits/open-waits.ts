import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { HubError } from '../../../std/errors.ts';
import type { WaitEnded } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { WaitKind, WaitOpenedSchema } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { RunDependencies, RunHost } from '../host.ts';
import type { Journal } from '../journal.ts';
import type { LeasedTask } from '../lease-calls.ts';
import { readPage, readWaitEnds } from '../lease-calls.ts';
import type { Recorder } from '../recorder.ts';

/** The waits of one run at the broker: opens and withdraws them, and reads their ends. */
export class OpenWaits {
  /** Whether this run has opened a question for a person. */
  hasAsked = false;
  /** Whether ends have arrived whose inputs are being read. */
  isReading = false;
  private readonly host: RunHost;
  private readonly journal: Journal;
  private readonly recorder: Recorder;
  private readonly deps: RunDependencies;
  private readonly listeners = new Map<string, (ended: WaitEnded) => void>();
  private readonly withdrawn = new Set<string>();
  private cursor: number;
  private poll: AbortController | undefined;
  /** The unacknowledged waits that replace one with their id. A poll could report the end of the replaced wait. */
  private reopening = 0;

  constructor(host: RunHost, journal: Journal, recorder: Recorder, deps: RunDependencies) {
    this.host = host;
    this.journal = journal;
    this.recorder = recorder;
    this.deps = deps;
    this.cursor = journal.eventCount;
  }

  /** The number of waits whose ends are wanted. */
  get size(): number {
    return this.listeners.size;
  }

  /** Resolves when the broker has answered. */
  async open(fields: MessageInitShape<typeof WaitOpenedSchema>): Promise<void> {
    const value = create(WaitOpenedSchema, fields);
    const replaces = this.withdrawn.delete(value.id) || this.journal.waits.get(value.id) !== undefined;
    this.hasAsked ||= value.kind === WaitKind.ASK;
    this.journal.waits.open(value);
    if (value.id.includes('/'))
      this.journal.calls.add({ case: 'waitOpened', value }, this.journal.nextNumber());
    this.recorder.add({ case: 'openWait', value });
    if (replaces && ++this.reopening === 1) this.stopPolling();
    await this.recorder.unacknowledged;
    if (replaces) this.reopening--;
  }

  /** Resolves when the wait has ended, and the journal has its inputs. */
  whenEnded(id: string): Promise<WaitEnded> {
    const ended = this.journal.waits.get(id)?.ended;
    return ended ? Promise.resolve(ended) : new Promise((resolve) => this.listeners.set(id, resolve));
  }

  withdraw(id: string): void {
    this.listeners.delete(id);
    if (this.journal.waits.get(id) === undefined) return;
    this.journal.waits.withdraw(id);
    this.journal.calls.remove(id);
    this.withdrawn.add(id);
    this.recorder.add({ case: 'withdrawWait', value: id });
  }

  /** Waits at the broker for the next ends; undefined if no poll is needed now. */
  pollOnce(): Promise<void> | undefined {
    if (this.poll !== undefined || this.reopening > 0 || this.size === 0) return undefined;
    const { signal } = (this.poll = new AbortController());
    return this.read({ ...this.host, signal }).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
  }

  stopPolling(): void {
    this.poll?.abort();
    this.poll = undefined;
    this.isReading = false;
  }

  private async read(task: LeasedTask): Promise<void> {
    const { waits } = this.journal;
    const { ends, lastNumber } = await readWaitEnds(this.cursor, task, this.deps);
    task.signal.throwIfAborted();
    this.isReading = true;
    for (const number of ends.flatMap(({ inputNumbers }) => inputNumbers)) {
      if (waits.inputs.has(number)) continue;
      const page = await readPage(number - 1, task, this.deps);
      page.forEach((event, index) => waits.addInput(event, number + index));
      if (!waits.inputs.has(number)) throw new HubError('corrupt', 'the journal lacks the input of a wait');
    }
    task.signal.throwIfAborted();
    this.cursor = lastNumber;
    this.poll = undefined;
    this.isReading = false;
    for (const ended of ends) {
      waits.end(ended, this.journal.nextNumber());
      this.listeners.get(ended.id)?.(ended);
      this.listeners.delete(ended.id);
    }
  }
}
