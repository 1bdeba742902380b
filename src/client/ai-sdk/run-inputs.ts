/** Recognizes a run of an agent whose instructions, model or list of tools have changed. Pure. */
import type { ModelMessage } from 'ai';
import { actsAsClient } from './clients.ts';
import { sampleOf } from './samples.ts';
import type { Contexts } from './state.ts';
import { fingerprintOf, hasClass } from './state-values.ts';
import { isObject } from './stored-values.ts';

export const HASH_DIGITS = 16;

/** The hashes of what a run was given. Each tool's context has its own hash, because an added tool may add a context. */
export interface RunInput {
  readonly exact: readonly string[];
  readonly timeless: readonly string[];
}

/** Replaces each large context by its sample. The others stay as they are, because journals contain their hashes. */
export function sampledContexts(given: Contexts): { contexts: Contexts; skipped: unknown[] } {
  const skipped: unknown[] = [];
  const contexts = replaced(given, (context) => {
    const sample = sampleOf(context);
    skipped.push(...sample.skipped);
    return sample.skipped.length > 0 ? sample.parts : context;
  });
  return { contexts, skipped };
}

/** Replaces each context by its data, without its clients. Large data becomes a hash. */
export function dataOfContexts(given: Contexts): Contexts {
  return replaced(given, (context) => {
    if (isObject(context) && hasClass(context) && actsAsClient(context)) return [];
    const { parts, skipped } = sampleOf(context, { onlyData: true });
    const whole = skipped.length > 0 && sampleOf(context, { onlyData: true, isWhole: true });
    return whole && whole.skipped.length === 0 ? fingerprintOf(whole.parts) : parts;
  });
}

/** Whether the hashes of the contexts may include a client. */
export function hasClient(contexts: Contexts): boolean {
  return sampleOf(contexts).parts.length !== sampleOf(contexts, { onlyData: true }).parts.length;
}

/** Tools often share a context, so each is replaced only once. */
function replaced({ runtimeContext, toolsContext }: Contexts, by: (context: unknown) => unknown): Contexts {
  const ofTools: [string, unknown][] = Object.entries(toolsContext ?? {});
  const distinct = new Set([runtimeContext, ...ofTools.map(([, context]) => context)]);
  const results = new Map([...distinct].map((context) => [context, by(context)]));
  return {
    runtimeContext: results.get(runtimeContext),
    toolsContext: toolsContext && Object.fromEntries(ofTools.map(([tool, one]) => [tool, results.get(one)])),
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
export function runsWithInput<Run>(
  runs: readonly Run[],
  given: RunInput,
  inputOfRun: (run: Run) => RunInput | undefined,
): Run[] {
  const matching = (kind: keyof RunInput): Run[] =>
    runs.filter((run) => inputOfRun(run)?.[kind].every((hash) => given[kind].includes(hash)));
  const exact = matching('exact');
  return exact.length > 0 ? exact : matching('timeless');
}
