/** Recognizes a run of an agent whose instructions, model or list of tools have changed. Pure. */
import type { ModelMessage } from 'ai';
import { sampleOf } from './samples.ts';
import type { Contexts } from './state.ts';
import { fingerprintOf } from './state-values.ts';

export const HASH_DIGITS = 16;

/** The hashes of what a run was given. Each tool's context has its own hash, because an added tool may add a context. */
export interface RunInput {
  readonly exact: readonly string[];
  readonly timeless: readonly string[];
}

/** Replaces each large context by its sample. The others stay as they are, because journals contain their hashes. */
export function sampledContexts({ runtimeContext, toolsContext }: Contexts): {
  contexts: Contexts;
  skipped: unknown[];
} {
  const ofTools: [string, unknown][] = Object.entries(toolsContext ?? {});
  const distinct = new Set([runtimeContext, ...ofTools.map(([, context]) => context)]);
  const samples = new Map([...distinct].map((context) => [context, sampleOf(context)]));
  const sampled = (context: unknown): unknown => {
    const { parts, skipped } = samples.get(context)!;
    return skipped.length > 0 ? parts : context;
  };
  return {
    contexts: {
      runtimeContext: sampled(runtimeContext),
      toolsContext: toolsContext && Object.fromEntries(ofTools.map(([tool, one]) => [tool, sampled(one)])),
    },
    skipped: [...samples.values()].flatMap(({ skipped }) => skipped),
  };
}

/** System messages count as instructions. */
export function inputOf(
  messages: readonly ModelMessage[],
  { runtimeContext, toolsContext }: Contexts,
  withoutTimes: (text: string) => string,
): RunInput {
  const parts = [
    [messages.filter(({ role }) => role !== 'system'), runtimeContext],
    ...Object.entries(toolsContext ?? {}),
  ];
  return {
    exact: parts.map((part) => fingerprintOf(part).slice(0, HASH_DIGITS)),
    timeless: parts.map((part) => fingerprintOf(part, withoutTimes).slice(0, HASH_DIGITS)),
  };
}

/** The runs that had this input, or else those whose input differs only in times. */
export function runsWithInput<Run extends { readonly input: RunInput | undefined }>(
  runs: readonly Run[],
  given: RunInput,
): Run[] {
  const matching = (kind: keyof RunInput): Run[] =>
    runs.filter(({ input }) => input?.[kind].every((hash) => given[kind].includes(hash)));
  const exact = matching('exact');
  return exact.length > 0 ? exact : matching('timeless');
}
