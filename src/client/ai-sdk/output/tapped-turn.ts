/**
 * Emits a model's response from the end of the program's stream, after its transforms. That happens outside the model's
 * step, and again in each later run.
 */
import type { ToolSet } from 'ai';
import type { Chunk } from '../../chat/parts/message.ts';
import type { Job } from '../../job/job.ts';
import type { Scope } from '../../steps/scope.ts';
import type { Output } from '../options.ts';
import { DISCARDED_ID, Interruption } from '../placeholders.ts';
import { CallWatch } from './call-watch.ts';
import { ChunkWriter } from './chunk-writer.ts';
import type { AgentPart } from './chunks.ts';
import { chunkOf } from './chunks.ts';
import { EarlierIds } from './earlier-ids.ts';
import type { ChunkSource } from './mode.ts';
import { relays } from './mode.ts';

/** The chunks that are no part of the model's response. Their number or their content may differ between runs. */
const OTHER_CHUNK = /^(start$|finish|abort|message-metadata|tool-(output|approval))/;

/** A turn of an agent's loop whose output comes from a tap. */
export class TappedTurn implements ChunkSource {
  readonly scope: Scope;
  readonly step: string;
  /** Whether an earlier run has finished the model's step. */
  isRecorded = false;
  private readonly job: Job;
  private readonly output: Output;
  private readonly hasText: boolean;
  private readonly writer: ChunkWriter;
  private readonly ids: EarlierIds;
  /** What readers have of the response. A transform may lag behind a suspension, so the SDK's muting is not exact. */
  private keptText = '';
  /** Whether a transform has given another text in an earlier run. Readers keep that text. */
  private hasOtherText = false;
  private readonly keptChunks: string[] = [];
  private readonly tapped = new CallWatch();
  private readonly written = new CallWatch();

  /** @param step the id of the model's step */
  constructor(job: Job, step: string, output: Output, hasText: boolean) {
    this.job = job;
    this.scope = job.scope;
    this.step = step;
    this.output = output;
    this.hasText = hasText;
    this.writer = new ChunkWriter(output === 'parts' || relays.has(job));
    const { journal, recorder } = job.currentRun;
    this.ids = new EarlierIds(recorder, step);
    for (const { value } of journal.steps.has(step) ? journal.keptOutputOf(step) : []) {
      if (value.case === 'text') this.keptText += value.value;
      else if (value.case === 'json') this.keptChunks.push(value.value);
    }
  }

  /** Takes a part from the end of the program's stream. */
  async add(part: AgentPart, tools: ToolSet | undefined): Promise<void> {
    const chunk = this.output === 'text' && part.type !== 'text-delta' ? undefined : chunkOf(part, tools);
    if (chunk) relays.get(this.job)?.announce(chunk, this, 'error' in part ? part.error : undefined);
    const isShown = chunk && this.output !== 'none' && (this.hasText || !chunk.type.startsWith('text-'));
    if (isShown && chunk.type !== 'error') await this.write(chunk);
    this.tapped.passed(part.type === 'tool-call' ? part.toolCallId : undefined);
  }

  /** Emits a chunk of this turn, unless readers have it. */
  write(chunk: Chunk): Promise<unknown> {
    if (chunk['id'] === DISCARDED_ID || Interruption.isOutputOf(chunk)) return Promise.resolve();
    const { job, scope, step, isRecorded } = this;
    this.written.passed(chunk.type === 'tool-input-available' ? chunk['toolCallId'] : undefined);
    const mayMatch = isRecorded && this.keptChunks.length === 0;
    const values = this.writer.valuesOf(mayMatch ? this.ids.apply(chunk) : chunk);
    const emitted = OTHER_CHUNK.test(chunk.type)
      ? values.map((value) => job.relay(scope, value))
      : values
          .flatMap((one) => this.takeMissing(one))
          .map((value) => job.relay(scope, value, { step, repeated: isRecorded }));
    // A refusal fails the task, and must not replace the error of the stream.
    return Promise.allSettled(emitted);
  }

  /** Waits until the output has a tool call, or the transforms have been silent for this time. */
  async whenShown(toolCallId: string, silenceMs: number): Promise<void> {
    const { tapped, written } = this;
    await tapped.whenPassed(toolCallId, () => silenceMs);
    // The handler's stream may have further transforms, or may not show this agent at all.
    if (relays.has(this.job))
      await written.whenPassed(toolCallId, () => (written.count > 0 ? silenceMs : silenceMs / 20));
  }

  /** Returns what readers lack of a value. */
  private takeMissing(value: string | Chunk): (string | Chunk)[] {
    if (typeof value === 'string') {
      const { keptText } = this;
      this.hasOtherText ||= !keptText.startsWith(value) && !value.startsWith(keptText);
      this.keptText = keptText.slice(value.length);
      return this.hasOtherText || value.length <= keptText.length ? [] : [value.slice(keptText.length)];
    }
    const index = this.keptChunks.length > 0 ? this.keptChunks.indexOf(JSON.stringify(value)) : -1;
    if (index >= 0) this.keptChunks.splice(index, 1);
    return index >= 0 ? [] : [value];
  }
}
