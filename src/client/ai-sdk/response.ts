/** The response of a model, as a step records it. Pure. */
import type { LanguageModelMiddleware } from 'ai';

/** The arguments of a middleware. The package `ai` does not export the types of models. */
export type ModelCall = Parameters<NonNullable<LanguageModelMiddleware['wrapStream']>>[0];
export type ModelResponse = Awaited<ReturnType<ModelCall['doGenerate']>>;
export type ModelStream = Awaited<ReturnType<ModelCall['doStream']>>;
export type StreamPart = ModelStream['stream'] extends ReadableStream<infer Part> ? Part : never;

type Metadata = NonNullable<ModelResponse['response']>;
type Progress = Extract<StreamPart, { type: `tool-input-${string}` | 'ping' | 'raw' }>;
type Block = Extract<ModelResponse['content'][number], { type: 'text' | 'reasoning' }>;
type BlockPart = Extract<StreamPart, { type: `${Block['type']}-${'start' | 'delta' | 'end'}` }>;

export const FINISH_ADVICE =
  'If the server never sends a finish reason, pass requiresFinishReason: false to durable()';

/** Joins the parts of a stream to the response that `doGenerate` would have returned. */
export class ResponseBuilder {
  private readonly content: ModelResponse['content'] = [];
  private readonly openBlocks = new Map<string, Block>();
  private warnings: ModelResponse['warnings'] = [];
  private readonly metadata: Metadata = {};
  private finish: Extract<StreamPart, { type: 'finish' }> | undefined;

  /** @throws the error of an `error` part. */
  add(part: StreamPart): void {
    if (part.type === 'error') throw part.error;
    if (part.type === 'stream-start') this.warnings = part.warnings;
    else if (part.type === 'response-metadata') this.addMetadata(part);
    else if (part.type === 'finish') this.finish = part;
    else if (isOfBlock(part)) this.addToBlock(part);
    else if (!isProgress(part)) this.content.push(part);
  }

  /** @throws Error if the stream was cut off. */
  build({ requiresFinishReason }: { readonly requiresFinishReason: boolean }): ModelResponse {
    if (this.finish === undefined || (requiresFinishReason && isMadeUp(this.finish))) throw cutStream();
    const { type, ...finish } = this.finish;
    return { content: this.content, warnings: this.warnings, response: this.metadata, ...finish };
  }

  private addMetadata({ id, timestamp, modelId }: Metadata): void {
    Object.assign(this.metadata, id && { id }, timestamp && { timestamp }, modelId && { modelId });
  }

  private addToBlock(part: BlockPart): void {
    const type = part.type.startsWith('text') ? 'text' : 'reasoning';
    const id = `${type}:${part.id}`;
    const block: Block = this.openBlocks.get(id) ?? { type, text: '' };
    if (!this.openBlocks.has(id)) this.content.push(block);
    this.openBlocks.set(id, block);
    if ('delta' in part) block.text += part.delta;
    if (part.providerMetadata) block.providerMetadata = part.providerMetadata;
    if ('citations' in part) Object.assign(block, { citations: part.citations });
    if (part.type === `${type}-end`) this.openBlocks.delete(id);
  }
}

/** The code makes it an outage. */
export function cutStream(): Error {
  return Object.assign(new Error(`the model's stream has ended before its response. ${FINISH_ADVICE}`), {
    code: 'ERR_STREAM_PREMATURE_CLOSE',
  });
}

/** The packages of some providers add such an end to a stream that has none. */
function isMadeUp({ finishReason }: Pick<ModelResponse, 'finishReason'>): boolean {
  const { unified, raw } = finishReason;
  return unified === 'interrupted' || (unified === 'other' && raw === undefined);
}

/** A part of a stream, or consecutive deltas of one block. */
export type PackedPart =
  | StreamPart
  | (Pick<Extract<StreamPart, { delta: string }>, 'type' | 'id'> & { deltas: string[] });

/** Adds a part to the stored form of a stream. */
export function pack(packed: PackedPart[], part: StreamPart): void {
  if (part.type === 'ping') return;
  const last = packed.at(-1);
  if (!('delta' in part) || part.providerMetadata) packed.push(part);
  else if (last && 'deltas' in last && last.type === part.type && last.id === part.id)
    last.deltas.push(part.delta);
  else packed.push({ type: part.type, id: part.id, deltas: [part.delta] });
}

/** The parts that were given to {@link pack}. */
export function unpack(packed: readonly PackedPart[]): StreamPart[] {
  return packed.flatMap((part): StreamPart[] =>
    'deltas' in part ? part.deltas.map((delta) => ({ type: part.type, id: part.id, delta })) : [part],
  );
}

/** The text of a response, without its reasoning. */
export function textOf({ content }: Pick<ModelResponse, 'content'>): string {
  return content.map((part) => (part.type === 'text' ? part.text : '')).join('');
}

/** Whether the text of a call is meant for people, as opposed to structured output. */
export function hasText({ params }: ModelCall): boolean {
  return params.responseFormat?.type !== 'json';
}

/** Whether a part belongs to a text or a reasoning. */
export function isOfBlock(part: StreamPart): part is BlockPart {
  return /^(text|reasoning)-(start|delta|end)$/.test(part.type);
}

/** Whether a part adds nothing to the response. */
export function isProgress(part: StreamPart): part is Progress {
  return part.type.startsWith('tool-input-') || part.type === 'ping' || part.type === 'raw';
}
