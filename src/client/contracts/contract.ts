import { brand } from '../base/brand.ts';
import { checkOptionNames, invalidField, name, optionNames } from '../base/checks.ts';
import type { TaskInput } from '../tasks/messages.ts';
import type { JsonSchema, Schema, StandardSchema } from '../values/schema.ts';
import { checkSchema } from '../values/schema.ts';

/** The argument of {@link contract}. */
export interface ContractOptions<In extends Schema = Schema, Out extends Schema = Schema> {
  /** The mailbox, such as `type:summarize`. */
  readonly to: string;
  /** The schema of the payload. It types the callers' payloads, and the worker validates with it. */
  readonly input?: In | undefined;
  /** The schema of the result. Both the worker and its callers validate with it. */
  readonly output?: Out | undefined;
}

const OPTION_NAMES = optionNames<ContractOptions>({ to: true, input: true, output: true });

/** A mailbox with the schemas of its payload and its result. Created by {@link contract}. */
export class Contract<In extends Schema = Schema, Out extends Schema = Schema> {
  /** The mailbox. */
  readonly to: string;
  readonly input: In | undefined;
  readonly output: Out | undefined;

  constructor(options: ContractOptions<In, Out>) {
    checkOptionNames(options, OPTION_NAMES);
    this.to = name(options.to, 'to');
    if (this.to === '') throw invalidField('to', 'must name a mailbox, such as type:summarize');
    checkSchema(options.input, 'input');
    checkSchema(options.output, 'output');
    this.input = options.input;
    this.output = options.output;
  }
}

brand(Contract, 'Contract');

/**
 * Declares the types of a mailbox for its worker and its callers. Pass the contract to `work`, and as the `to` of a task.
 * The task is sent exactly as with the mailbox's name, so the other side needs no contract.
 *
 * @throws HubError `invalid`, naming the option.
 */
export function contract<In extends Schema = JsonSchema, Out extends Schema = JsonSchema>(
  options: ContractOptions<In, Out>,
): Contract<In, Out> {
  return new Contract(options);
}

/** A task whose `to` is a contract. Its payload has the type that the input schema accepts. */
export type ContractTask<In extends Schema = Schema, Out extends Schema = Schema, Task = TaskInput> = Omit<
  Task,
  'to' | 'capability' | 'payload'
> & { readonly to: Contract<In, Out> } & NoInfer<UnlessAny<In, PayloadField<In>>>;

/**
 * `any` if `Given` is `any`, otherwise `Type`. The compiler compares overloads with `any` for their type parameters, so this
 * lets a test's fake have only the signature without a contract.
 */
export type UnlessAny<Given, Type> = 0 extends 1 & Given ? Given : Type;

type PayloadField<In> = [In] extends [StandardSchema<infer Accepted, unknown>]
  ? undefined extends Accepted
    ? { readonly payload?: Accepted }
    : { readonly payload: Accepted }
  : Pick<TaskInput, 'payload'>;

/** A task with or without a contract. */
export type GivenTask<Task = TaskInput> = Omit<Task, 'to' | 'payload'> & {
  readonly to?: string | Contract | undefined;
  readonly payload?: unknown;
};

/** The contract of a task, which may be invalid. */
export function contractOf(task: { readonly to?: unknown }): Contract | undefined {
  const to = task?.to;
  return typeof to === 'object' && to instanceof Contract ? to : undefined;
}

/** Replaces a contract by its mailbox. The payload is not parsed, because the id of a sub-task depends on its bytes. */
export function plainTask<Task = TaskInput>(task: NoInfer<GivenTask<Task>>): Task {
  const given = contractOf(task);
  return (given === undefined ? task : { ...task, to: given.to }) as Task;
}

/** The options of a worker with the schemas of its contract. @throws HubError `invalid` if they have their own. */
export function withSchemas<Options extends Omit<ContractOptions, 'to'>>(
  { to, input, output }: Contract,
  options: Options,
): Options {
  for (const side of ['input', 'output'] as const)
    if (options?.[side] !== undefined)
      throw invalidField(side, `can't be an option of the worker; set it in the contract of ${to}`);
  return { ...options, input, output };
}
