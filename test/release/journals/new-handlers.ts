/** Handlers that need replay version 2, for the requesters and the readers of releases. */
import type { TaskContext } from '../../../src/client/index.ts';

const HOUR_MS = 3_600_000;

/** A handler, the questions that it asks, and its text and result if each answer is the question with `!` for `?`. */
interface Conversation {
  readonly name: string;
  readonly handler: (context: TaskContext) => Promise<unknown>;
  readonly questions: readonly string[];
  readonly text: string;
  readonly result: unknown;
}

export const CONVERSATIONS: readonly Conversation[] = [
  {
    name: 'concurrent questions, beside a branch that sleeps and emits',
    async handler({ step, ask, sleep, emit }) {
      const count = async (): Promise<void> => {
        for (const number of ['1 ', '2 ']) await sleep(50).then(() => step('count', () => emit(number)));
      };
      await emit('Hello ');
      const [, ...answers] = await Promise.all([
        count(),
        ask('a?', { answer: {} }),
        ask('b?', { answer: {} }),
        ask('c?', { answer: {} }),
      ]);
      await emit('bye');
      return answers;
    },
    questions: ['a?', 'b?', 'c?'],
    text: 'Hello 1 2 bye',
    result: ['a!', 'b!', 'c!'],
  },
  {
    name: 'an answer or a timeout, and then a failed attempt',
    async handler({ step, ask, sleep, emit, attempt }) {
      await emit('Hello ');
      const answer = await Promise.race([sleep(HOUR_MS), ask('a?', { answer: {} })]);
      await step('thank', () => emit('thanks '));
      await emit('bye');
      if (attempt === 1) throw new Error('try again');
      return [answer];
    },
    questions: ['a?'],
    text: 'Hello thanks bye',
    result: ['a!'],
  },
  {
    name: 'questions inside a step',
    handler: ({ step, ask, emit }) =>
      step('tool', async () => {
        const answers: unknown[] = [];
        for (const question of ['a?', 'b?'])
          answers.push(await emit('well ').then(() => ask(question, { answer: {} })));
        await emit('bye');
        return answers;
      }),
    questions: ['a?', 'b?'],
    text: 'well well bye',
    result: ['a!', 'b!'],
  },
  {
    name: 'a question beside a step whose first try emits and fails',
    async handler({ step, ask, emit }) {
      await emit('Hello ');
      const model = async ({ attempt }: { attempt: number }): Promise<number> => {
        await emit(`try ${attempt}`);
        if (attempt === 1) throw new Error('overloaded');
        return attempt;
      };
      return Promise.all([ask('a?', { answer: {} }), step('model', model, { retry: { backoffMs: 1 } })]);
    },
    questions: ['a?'],
    text: 'Hello try 2',
    result: ['a!', 2],
  },
];

/** The answer to a question of these handlers. */
export function answerTo(question: string): string {
  return question.replace('?', '!');
}
