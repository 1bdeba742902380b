/** Emits the UI message stream that a handler has built. */
import { setImmediate } from 'node:timers/promises';
import type { Chunk } from '../../chat/parts/message.ts';
import { piecesOf } from '../../chat/parts/output.ts';
import type { Job } from '../../job/job.ts';
import type { Scope } from '../../steps/scope.ts';
import { idOf } from '../../subtasks/subtask-ids.ts';
import { ChunkWriter } from './chunk-writer.ts';
import { defaultTextOf, TOOL_FAILED } from './chunks.ts';
import { EarlierIds } from './earlier-ids.ts';
import type { ChunkSource, Relay } from './mode.ts';
import { RepeatedChunks } from './repeated-chunks.ts';

const ID_SUFFIX = /~[0-9a-f]{32}$/;

/** The chunks of an agent's stream that its tap has seen. */
interface Announcement {
  readonly turn: ChunkSource;
  readonly inBrowser: boolean;
  /** What a stream without `onError` shows of a failed tool call. */
  readonly errorText: unknown;
}

/**
 * A stream does not tell who has written a chunk, but a later run lacks what a finished step has written. So a chunk that is
 * not from an agent belongs to the steps that are running, which repeat it.
 */
export class StreamRelay implements Relay {
  private readonly job: Job;
  private readonly writer = new ChunkWriter(true);
  private readonly announced = new Map<string, Announcement>();
  private readonly heldSteps: Chunk[] = [];
  private readonly repeated: RepeatedChunks;
  private readonly ids: EarlierIds;
  /** How often each chunk has arrived during a step. */
  private readonly counts = new WeakMap<Scope, Map<string, number>>();

  constructor(job: Job) {
    this.job = job;
    this.repeated = new RepeatedChunks(job.currentRun.journal);
    this.ids = new EarlierIds(job.currentRun.recorder, '');
    // Web streams pass their chunks on in microtasks.
    job.currentRun.flushOutput = () => setImmediate();
  }

  uniqueId(id: string, step: string): string {
    return `${id}~${idOf([step])}`;
  }

  announce(chunk: Chunk, turn: ChunkSource, error: unknown): void {
    const errorText = error === undefined ? undefined : defaultTextOf(error);
    this.announced.set(keyOf(chunk), { turn, inBrowser: chunk['inBrowser'] === true, errorText });
  }

  /** Emits the next chunk of the handler's stream. It never waits, so that the running steps are those of the chunk. */
  add(given: Chunk): void {
    const { turn, inBrowser, errorText } = this.announced.get(keyOf(given)) ?? {};
    const source = turn?.scope.hasEnded === false ? turn : undefined;
    // These chunks are all equal, so only the next one tells their agent.
    if (source && given.type === 'start-step') return void this.heldSteps.push(given);
    const chunk: { type: string; [field: string]: unknown } = {
      ...given,
      ...(source && inBrowser && { inBrowser }),
      ...(errorText !== undefined && given['errorText'] === errorText && { errorText: TOOL_FAILED }),
    };
    if (typeof chunk['id'] === 'string') chunk['id'] = chunk['id'].replace(ID_SUFFIX, '');
    for (const one of [...(chunk.type === 'message-metadata' ? [] : this.heldSteps.splice(0)), chunk]) {
      const next = one.type === 'start' ? this.ids.apply(one) : one;
      if (source) void source.write(next);
      else this.addOwn(next);
    }
  }

  private addOwn(chunk: Chunk): void {
    const { job } = this;
    const { root } = job.currentRun;
    const steps = innermostSteps(root);
    if (steps.length === 0)
      for (const value of this.repeated.takeMissing(chunk).flatMap((one) => this.writer.valuesOf(one)))
        void job.relay(root, value);
    // The chunk counts once, whichever of the steps finish.
    const dedupeKeys = steps.map((scope) => this.dedupeKeyOf(scope, chunk));
    for (const scope of steps)
      for (const value of piecesOf({ ...chunk, dedupeKeys })) void job.relay(scope, value);
  }

  private dedupeKeyOf(scope: Scope, chunk: Chunk): string {
    const counts = this.counts.get(scope) ?? new Map<string, number>();
    const hash = idOf([scope.id, JSON.stringify(chunk)]);
    const count = (counts.get(hash) ?? 0) + 1;
    this.counts.set(scope, counts.set(hash, count));
    return `${hash}#${count}`;
  }
}

function keyOf({ type, id, toolCallId, sourceId, approvalId }: Chunk): string {
  return JSON.stringify([type, id ?? toolCallId ?? sourceId ?? approvalId]);
}

/** Without the steps of models, which write nothing to a stream. */
function innermostSteps({ inner = new Set() }: Scope): Scope[] {
  return [...inner]
    .filter(({ role }) => role !== 'model')
    .flatMap((scope) => {
      const deeper = innermostSteps(scope);
      return deeper.length > 0 ? deeper : [scope];
    });
}
