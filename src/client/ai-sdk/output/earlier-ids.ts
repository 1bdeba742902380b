import type { Chunk } from '../../chat/parts/message.ts';
import { isObject } from '../../chat/parts/message.ts';
import type { Recorder } from '../../steps/recorder.ts';

const BLOCK_CHUNK = /^(text|reasoning)-(start|delta|end)$/;

/**
 * The AI SDK gives a message and some blocks a random id in each run. A postponed task takes the ids that readers have,
 * because another id would make it store all its output again.
 */
export class EarlierIds {
  private readonly recorder: Recorder;
  private readonly step: string;
  private readonly blocks = new Map<string, unknown>();

  constructor(recorder: Recorder, step: string) {
    this.recorder = recorder;
    this.step = step;
  }

  /** Call with each chunk just before it is emitted. */
  apply(chunk: Chunk): Chunk {
    if (chunk.type === 'start' && chunk['messageId'])
      return { ...chunk, messageId: this.earlier(chunk, 'messageId') };
    const [, kind, phase] = BLOCK_CHUNK.exec(chunk.type) ?? [];
    if (kind === undefined) return chunk;
    const key = `${kind} ${String(chunk['id'])}`;
    if (phase === 'start') this.blocks.set(key, this.earlier(chunk, 'id'));
    return { ...chunk, id: this.blocks.get(key) ?? chunk['id'] };
  }

  private earlier(chunk: Chunk, field: string): unknown {
    const value = this.recorder.expectedIn(this.step)?.value;
    const stored: unknown = value?.case === 'json' ? JSON.parse(value.value) : undefined;
    return (isObject(stored) && stored['type'] === chunk.type ? stored[field] : undefined) ?? chunk[field];
  }
}
