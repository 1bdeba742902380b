import type { Content } from '../../api/types.ts';

/** The chunks of the AI SDK's UI message stream that the console reads, and the strings that each must have. */
const REQUIRED = {
  start: [],
  finish: [],
  'start-step': [],
  'finish-step': [],
  'message-metadata': [],
  'text-start': ['id'],
  'text-delta': ['id', 'delta'],
  'text-end': ['id'],
  'reasoning-start': ['id'],
  'reasoning-delta': ['id', 'delta'],
  'reasoning-end': ['id'],
  'tool-input-start': ['toolCallId', 'toolName'],
  'tool-input-delta': ['toolCallId', 'inputTextDelta'],
  'tool-input-available': ['toolCallId', 'toolName'],
  'tool-input-error': ['toolCallId', 'toolName', 'errorText'],
  'tool-approval-question': ['toolCallId', 'key'],
  'tool-output-available': ['toolCallId'],
  'tool-output-error': ['toolCallId', 'errorText'],
  'tool-output-denied': ['toolCallId'],
  'source-url': ['url'],
  'source-document': ['title'],
  file: ['url', 'mediaType'],
  'reasoning-file': ['url', 'mediaType'],
  'chunk-piece': ['text'],
} as const;

/** The other fields that the console reads, which may have any value. */
type Unchecked = Partial<
  Record<
    | 'id'
    | 'data'
    | 'input'
    | 'output'
    | 'preliminary'
    | 'inBrowser'
    | 'reason'
    | 'title'
    | 'filename'
    | 'last'
    | 'dedupeKey',
    unknown
  >
>;

type Known = keyof typeof REQUIRED;
type Shape<Type, Name extends string> = { type: Type } & Record<Name, string> & Unchecked;

/** A well-formed chunk of output as parts. */
export type PartChunk =
  | { [Type in Known]: Shape<Type, (typeof REQUIRED)[Type][number]> }[Known]
  | Shape<`data-${string}`, never>;

/** The content as a chunk of output as parts, unless it is something else or malformed. */
export function partChunkOf({ json }: Content): PartChunk | undefined {
  const chunk = (json ?? {}) as Record<string, unknown>;
  const { type } = chunk;
  if (typeof type !== 'string') return undefined;
  const isValid = Object.hasOwn(REQUIRED, type)
    ? REQUIRED[type as Known].every((name) => typeof chunk[name] === 'string')
    : type.startsWith('data-') && chunk['data'] !== undefined;
  return isValid ? (chunk as PartChunk) : undefined;
}

/** Whether a task emits parts. The types without a hyphen don't count, because any program might use `start` or `file`. */
export function hasParts(entries: readonly { kind: string; content: Content }[]): boolean {
  return entries.some(({ kind, content }) => kind === 'output' && partChunkOf(content)?.type.includes('-'));
}
