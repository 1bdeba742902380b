/** What the agent process and its test agree on. */

const modelCall = <Name extends string>(name: Name) =>
  [`${name} begins`, `${name} streams`, `${name} returns`, `after ${name}`] as const;

/** The points of the agent loop at which a task can be held, in order. No handler runs at `asked` and `asleep`. */
export const POINTS = [
  'start',
  ...modelCall('plan'),
  'in lookup',
  'after lookup',
  ...modelCall('decide'),
  'asked',
  'approved',
  'refund begins',
  'refund returns',
  'after refund',
  'asleep',
  'awake',
  ...modelCall('answer'),
] as const;

export type Point = (typeof POINTS)[number];

/** The steps of the loop, in order. */
export const STEPS = ['plan', 'lookup', 'decide', 'refund', 'answer'] as const;

export type StepName = (typeof STEPS)[number];

/** The payload of a task: where it is held in each round. A round ends with a fault. */
export type Holds = Readonly<Record<number, Point>>;

/** A line of the agent's output about a task. */
export type Report = { readonly task: string } & (
  | { readonly kind: 'began'; readonly step: StepName }
  /** The handler has got the result of the step, from the body or from the journal. */
  | { readonly kind: 'finished'; readonly step: StepName; readonly result: string }
  /** A call of the payment service. */
  | { readonly kind: 'refunded'; readonly key: string; readonly cents: number }
  /** `text` is the output of the task up to the point. */
  | { readonly kind: 'held'; readonly round: number; readonly text: string }
);

/** The line with which the agent says that it has begun a round. */
export const roundLine = (round: number): string => `round ${round}\n`;
