/**
 * One task, with its model and its shop. The agent pays for a seat with a tool, and returns a slot as its typed output. The
 * handler then orders a delivery for that slot in a step, and answers with the slot. Validators ask the shop about each value.
 */
import type { Prompt, Reply } from '../frameworks/mock-openai.ts';

/** How the validators differ between the runs of a handler. */
export type Change =
  | 'an argument is valid once'
  | 'an argument is valid only later'
  | 'the argument and the output are valid once'
  | 'an output is valid only later'
  | 'the output gains a field'
  | 'the output has a validator, and gains a field';

/** What ends a run of the handler. */
export type Disturbance = 'nothing' | `a ${'failure' | 'kill' | 'sleep'} after the ${'tool' | 'step'}`;

export interface Scenario {
  readonly change: Change;
  readonly disturbance: Disturbance;
  /** Whether the framework itself asks the model again after an invalid output. */
  readonly retries: boolean;
  readonly onChange: 'hold' | 'continue';
}

/** The payload of a task. */
export interface Order {
  /** Whether the output's type has a validator, gains a field in the second worker, or both. */
  readonly output: 'checked' | 'changing' | 'both';
  readonly retries: boolean;
  readonly sleeps: boolean;
}

const OUTPUTS: Partial<Record<Change, Order['output']>> = {
  'the output gains a field': 'changing',
  'the output has a validator, and gains a field': 'both',
};

const forever = () => new Promise<never>(() => {});

/** Each value has the form `<task id> <seat or slot> <number>`. The model never repeats a value. */
export class Booking {
  readonly id: string;
  readonly scenario: Scenario;
  readonly order: Order;
  /** Whether the task has met its disturbance. */
  isDisturbed = false;
  private readonly offered = { seat: 0, slot: 0 };
  private readonly checked = new Set<string>();
  private readonly requests: { key: string; value: string }[] = [];

  constructor(id: string, scenario: Scenario) {
    const { change, disturbance, retries } = scenario;
    this.id = id;
    this.scenario = scenario;
    this.order = {
      output: OUTPUTS[change] ?? 'checked',
      retries,
      sleeps: disturbance === 'a sleep after the step',
    };
  }

  get changesType(): boolean {
    return this.order.output !== 'checked';
  }

  /** The values that the shop has acted on. A request with the key and the value of an earlier request has no effect. */
  get effects(): string[] {
    return [...new Map(this.requests.map(({ key, value }) => [`${key} ${value}`, value])).values()];
  }

  /** The model's reply. */
  reply({ tool: results, tools }: Prompt): Reply {
    const call = (name: string, values: object) => ({ calls: [{ name, arguments: values }] });
    if (!results.includes('paid')) return call('pay', { seat: this.offer('seat') });
    if (this.meets('a failure after the tool')) return { status: 500 };
    if (this.meets('a kill after the tool')) return { pause: forever };
    if (this.scenario.disturbance === 'a sleep after the tool' && !results.includes('waited'))
      return call('wait', {});
    const hasReceipt = this.changesType && this.isDisturbed;
    const output = { slot: this.offer('slot'), ...(hasReceipt && { receipt: 'R-1' }) };
    const outputTool = tools.find((name) => /final_result|Delivery/.test(name));
    return outputTool ? call(outputTool, output) : { text: JSON.stringify(output) };
  }

  /** The shop's response. `value` lacks the task's id. */
  async serve(action: string, value: string, key: string): Promise<boolean> {
    if (action === 'check') return this.accepts(value);
    if (action === 'effect') return this.requests.push({ key, value }) > 0;
    return this.meets('a kill after the step') ? forever() : !this.meets('a failure after the step');
  }

  private accepts(value: string): boolean {
    const isNew = !this.checked.has(value);
    this.checked.add(value);
    return {
      'an argument is valid once': isNew || value.startsWith('slot'),
      'an argument is valid only later': this.isDisturbed || value !== 'seat 1',
      'the argument and the output are valid once': isNew,
      'an output is valid only later': this.isDisturbed || value !== 'slot 1',
      'the output gains a field': true,
      'the output has a validator, and gains a field': true,
    }[this.scenario.change];
  }

  private offer(kind: 'seat' | 'slot'): string {
    return `${this.id} ${kind} ${++this.offered[kind]}`;
  }

  private meets(disturbance: Disturbance): boolean {
    if (this.isDisturbed || this.scenario.disturbance !== disturbance) return false;
    return (this.isDisturbed = true);
  }
}
