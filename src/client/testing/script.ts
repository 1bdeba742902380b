/** Assigns the answers of a test to the questions of its tasks. */
import { fail } from 'node:assert';
import { inspect } from 'node:util';
import { brand } from '../base/brand.ts';
import { checkList } from '../base/checks.ts';
import type { Content } from '../values/content.ts';

/** The answer to each question in order, or a function that returns the answer to a question. */
export type Answers = readonly unknown[] | ((question: Content) => unknown);
/** For each name that `receive` waits for, the inputs in order. */
export type Inputs = Readonly<Record<string, readonly unknown[]>>;

/** A scripted answer or input that names its user. */
export class OnBehalfOf {
  readonly user: string;
  readonly value: unknown;

  constructor(user: string, value: unknown) {
    this.user = user;
    this.value = value;
  }
}
brand(OnBehalfOf, 'OnBehalfOf');

/** A scripted value for one wait. */
export interface Reply {
  readonly question: Content;
  /** Empty for an answer. */
  readonly inputName: string;
  readonly value: unknown;
}

/** The answers and inputs that are left. */
export class Script {
  readonly questions: Content[] = [];
  readonly answerers: (readonly string[])[] = [];
  private readonly answers: unknown[] | ((question: Content) => unknown);
  private readonly inputs = new Map<string, unknown[]>();

  constructor(answers: Answers = [], inputs: Inputs = {}) {
    if (typeof answers !== 'function') checkList(answers, 'answers', 'answers');
    this.answers = typeof answers === 'function' ? answers : [...answers];
    for (const [name, values] of Object.entries(inputs)) {
      checkList(values, `inputs.${name}`, 'inputs');
      this.inputs.set(name, [...values]);
    }
  }

  /** Undefined for an input that the script lacks, because a handler may send it. @throws AssertionError */
  next(
    mailbox: string,
    question: Content,
    inputName: string,
    answerers: readonly string[],
  ): Reply | undefined {
    if (inputName === '') this.answerers.push(answerers);
    if (inputName === '') return { question, inputName, value: this.answer(mailbox, question) };
    const values = this.inputs.get(inputName) ?? [];
    return values.length === 0 ? undefined : { question, inputName, value: values.shift() };
  }

  /** Keeps an input that was not sent for the next `receive`. */
  giveBack({ inputName, value }: Reply): void {
    this.inputs.get(inputName)?.unshift(value);
  }

  get isUsed(): boolean {
    return [this.answers, ...this.inputs.values()].every(
      (left) => typeof left === 'function' || left.length === 0,
    );
  }

  /** @throws AssertionError if a value is left. */
  checkUsed(): void {
    if (typeof this.answers !== 'function' && this.answers.length > 0) {
      const asked = this.questions.map(quoted).join(', ') || 'none';
      fail(`the answers ${inspect(this.answers)} were not asked for; the questions were: ${asked}`);
    }
    const unused = [...this.inputs].filter(([, values]) => values.length > 0);
    if (unused.length > 0) fail(`the inputs ${inspect(Object.fromEntries(unused))} were not received`);
  }

  private answer(mailbox: string, question: Content): unknown {
    const number = this.questions.push(question);
    if (typeof this.answers === 'function') return this.answers(question);
    if (this.answers.length === 0)
      fail(
        `${mailbox} asks ${quoted(question)}, but question ${number} has no answer: add a value or AnswerTimeout to answers`,
      );
    return this.answers.shift();
  }
}

/** A question as messages show it. */
export function quoted(question: Content): string {
  return inspect(Buffer.from(question.payload).toString());
}
