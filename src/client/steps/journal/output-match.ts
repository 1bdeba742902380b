/** Compares the chunks of a run with those that a new attempt would make readers discard. Pure. */
import type { StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Chunk } from '../../../wire/native/frames/client-batch.ts';
import { outerOf } from '../step-ids.ts';

/** The index from which a new attempt discards the output. */
export function tentativeStart(events: readonly StreamEvent[]): number {
  return events.findLastIndex(({ event }) => event.case === 'question' || event.case === 'attempt') + 1;
}

/** If a run begins with all the chunks that readers have, it need not store them again. */
export class OutputMatch {
  /** The chunks of the run so far. */
  readonly matched: Chunk[] = [];
  /** The steps of which readers have chunks, and the steps around them. */
  readonly steps = new Set<string>();
  private readonly concurrent = new Set<string>();
  /** The chunks to come, last first. Each concurrent step has its own list, because it may overtake others. */
  private readonly expected = new Map<string, Content[]>();

  constructor(events: readonly StreamEvent[]) {
    for (const { event } of events)
      if (event.case === 'step' && event.value.concurrent) this.concurrent.add(event.value.id);
    for (const { event } of events.slice(tentativeStart(events)).reverse()) {
      if (event.case !== 'output') continue;
      const branch = this.branchOf(event.value.step);
      if (!this.expected.has(branch)) this.expected.set(branch, []);
      this.expected.get(branch)!.push(event.value);
      for (let id = event.value.step; id !== ''; id = outerOf(id)) this.steps.add(id);
    }
  }

  get isComplete(): boolean {
    return this.expected.size === 0;
  }

  expectedIn(step: string): Content | undefined {
    return this.expected.get(this.branchOf(step))?.at(-1);
  }

  /** Takes the next chunk of the run, if readers have it. */
  take(chunk: Chunk): boolean {
    const branch = this.branchOf(chunk.step ?? '');
    const chunks = this.expected.get(branch);
    if (chunks === undefined || !isSame(chunk, chunks.at(-1)!)) return false;
    chunks.pop();
    if (chunks.length === 0) this.expected.delete(branch);
    this.matched.push(chunk);
    return true;
  }

  private branchOf(step: string): string {
    return step === '' || this.concurrent.has(step) ? step : this.branchOf(outerOf(step));
  }
}

function isSame(chunk: Chunk, { value, step, contentType }: Content): boolean {
  if ((chunk.step ?? '') !== step || (chunk.contentType ?? '') !== contentType) return false;
  if (chunk.case === 'data') return value.case === 'data' && Buffer.compare(chunk.value, value.value) === 0;
  return chunk.case === value.case && chunk.value === value.value;
}
