/** Emits a model's response inside its step. This is the usual case, in which no transform can change the response. */
import type { Job } from '../../job/job.ts';
import type { StreamPart } from '../response.ts';
import { ChunkWriter } from './chunk-writer.ts';
import { chunkOfModel } from './chunks.ts';

/** For one try of a model step. */
export class StepOutput {
  private readonly job: Job;
  private readonly hasText: boolean;
  private readonly writer: ChunkWriter;
  private hasBegun = false;

  constructor(job: Job, hasParts: boolean, hasText: boolean) {
    this.job = job;
    this.hasText = hasText;
    this.writer = new ChunkWriter(hasParts);
  }

  /** Call for each part, from the model's first output on. Without a part, only the step begins. */
  async add(part?: StreamPart): Promise<void> {
    const chunk = part && (this.hasText || !part.type.startsWith('text-')) && chunkOfModel(part);
    const chunks = [...(this.hasBegun ? [] : [{ type: 'start-step' }]), ...(chunk ? [chunk] : [])];
    this.hasBegun = true;
    for (const value of chunks.flatMap((one) => this.writer.valuesOf(one))) await this.job.emit(value);
  }
}
