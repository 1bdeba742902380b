/** Generates a model's replies, a program and a disturbance. */
import fc from '../../../fast-check.ts';

type ValueOf<Arbitrary> = Arbitrary extends fc.Arbitrary<infer Value> ? Value : never;

const oneOf = <const Values extends unknown[]>(...values: Values) =>
  fc.constantFrom<Values[number]>(...values);
/** Each field is absent half of the time. */
const someOf = <Fields extends object>(fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> }) =>
  fc.record(
    Object.fromEntries(
      Object.entries<fc.Arbitrary<unknown>>(fields).map(([name, one]) => [
        name,
        fc.option(one, { freq: 2, nil: undefined }),
      ]),
    ),
  ) as fc.Arbitrary<Partial<Fields>>;
const yes = fc.constant(true);

const call = fc.record({
  tool: oneOf('look', 'pay', 'pay', 'pay', 'fail', 'delegate', 'unknown'),
  input: oneOf({ euros: 1 }, { euros: 1 }, { euros: 2 }, { euros: 'many' }, '{"euros":', ''),
});

/** How the model ends a run. With `stall` and `hang`, the model or a tool takes until the agent's timeout. */
const ending = oneOf(
  'valid',
  'valid',
  'valid',
  'invalid',
  'prose',
  'empty',
  'refusal',
  'length',
  400,
  503,
  'stall',
  'hang',
);

const agent = someOf({
  turns: fc.array(fc.array(call, { minLength: 1, maxLength: 3 }), { minLength: 1, maxLength: 3 }),
  ending,
  /** The program runs the agent again after an error, and the model then ends in this way. */
  secondEnding: ending,
  ids: oneOf('sameInEachTurn', 'allSame', 'missing'),
  /** The first try of each request fails, if the agent's limits allow another. */
  hiccup: oneOf(429, 'error'),
  isStreamed: yes,
  isToolLoopAgent: yes,
  approval: oneOf('approved', 'denied', 'onlyOneEuro'),
  output: oneOf('object', 'transformed', 'array'),
  repairs: yes,
  hasTimeInPrompt: yes,
  stopWhen: oneOf(1, 2, 3, 'hasToolCall', 'ownCondition'),
  maxRetries: oneOf(0, 1),
  streamRetries: oneOf(0, 1),
  maxOutputTokens: oneOf(100),
  toolCallConcurrency: oneOf(1, 2),
  timeout: oneOf('number', 'totalMs', 'stepMs', 'firstChunkMs', 'chunkMs', 'toolMs', 'tools', 'abortSignal'),
});

/** A crash and an error have a position, which wraps around the points that the undisturbed task has. */
export const cases = fc.record({
  main: agent,
  /** The agent in the tool `delegate`. */
  inner: agent,
  program: someOf({
    fallback: agent,
    second: agent,
    /** Whether the second agent runs beside the first. */
    isConcurrent: yes,
    wait: oneOf('sleep', 'ask'),
    // Whether a release that begins the task gets its argument `defaults`.
    releaseHasDefaults: yes,
  }),
  disturbance: someOf({ crashAt: fc.nat(30), errorAt: fc.nat(30), isHourLater: yes, beginsOnRelease: yes }),
});

export type Case = ValueOf<typeof cases>;
export type Agent = ValueOf<typeof agent>;

/** The case without one of its parts, the largest parts first, and with earlier disturbances. */
export function simplificationsOf(given: Case): Case[] {
  const all = Object.entries(given).flatMap(([name, part]) =>
    [{}, ...without(part)].map((simpler) => ({ ...given, [name]: simpler })),
  );
  for (const name of ['crashAt', 'errorAt'] as const)
    for (let at = 0; at < Math.min(given.disturbance[name] ?? 0, 6); at++)
      all.push({ ...given, disturbance: { ...given.disturbance, [name]: at } });
  const sizeOf = (one: Case) => JSON.stringify(one).length;
  return all
    .filter((one) => JSON.stringify(one) !== JSON.stringify(given))
    .sort((a, b) => sizeOf(a) - sizeOf(b));
}

/** Copies that lack one field or item, at any depth. Calls stay whole, and lists keep an item. */
function without(value: unknown): unknown[] {
  if (Array.isArray(value))
    return value.flatMap((item, at) => [
      ...(value.length > 1 ? [value.toSpliced(at, 1)] : []),
      ...without(item).map((simpler) => value.with(at, simpler)),
    ]);
  if (typeof value !== 'object' || value === null || 'tool' in value) return [];
  return Object.entries(value).flatMap(([name, field]) =>
    [undefined, ...without(field)].map((simpler) => ({ ...value, [name]: simpler })),
  );
}
