import type { DescMethod } from '@bufbuild/protobuf';
import { pathOf } from '../../../../../src/wire/native/service.ts';
import { WaitKind } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Broker, TaskState } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { textContent } from '../../../../support/clients/event-text.ts';
import type { Call } from '../call.ts';
import { mark } from '../markers.ts';
import type { Aim, Operation, Options } from '../operation.ts';
import { grpc } from '../transports.ts';

/** What the events of a task have. */
export const EVENTS = 'output question answer result permanent exception step stepError';

/** Lists of answerers, each with the right that an answer needs. */
export const ANSWERERS: readonly (readonly [string, string[]])[] = [
  ['answer', []],
  ['answerAsRequester', ['requester']],
  ['answer', ['*']],
  ['answerAsEither', ['requester', '*']],
  ['answerAsClerk', ['group:clerks']],
];

/** A row for an RPC. */
export function rpc(
  method: DescMethod,
  right: string,
  request: (aim: Aim) => object = () => ({}),
  { endsAt, ...options }: Options & { endsAt?: (aim: Aim) => RegExp } = {},
): Operation {
  const call = (aim: Aim): Call => {
    const started = grpc(aim, method, request(aim));
    return endsAt ? started.endsAt(endsAt(aim)) : started;
  };
  return { protocol: 'gRPC', name: pathOf(method), right, call, ...options };
}

/** The rows of an operation that answers a question: one for each kind of answerers. Two also have a sub-task's question. */
export function answering(
  row: (right: string, options: Options) => Operation,
  kinds = ANSWERERS.slice(0, 2),
): Operation[] {
  const changes = async ({ world, task }: Aim): Promise<boolean> => {
    const { state, subtaskQuestions, mailbox } = await world.view(task);
    if (task.state === 'asking') return state !== TaskState.SUSPENDED;
    const { taskId = '', mailbox: asking = mailbox } = subtaskQuestions[0]?.question ?? {};
    return (
      taskId === '' ||
      (await world.view({ ...task, mailbox: asking, id: taskId })).state !== TaskState.SUSPENDED
    );
  };
  return kinds.map(([right, answerers], at) => {
    const on = at < 2 ? ['parent', 'asking'] : ['asking'];
    return row(right, { variant: `answerers [${answerers.join()}]`, on: on as never, answerers, changes });
  });
}

/** The rows of an operation that sends the input `payment` before the handler waits for it. */
export function sendingEarly(row: (right: string, options: Options) => Operation): Operation[] {
  return ANSWERERS.map(([right, answerers]) =>
    row(right, {
      variant: `early, answerers [${answerers.join()}]`,
      on: ['running'],
      mayBeIgnored: true,
      changes: async ({ world, task }, life, call) => {
        const question = textContent('paid?');
        if (call.isRefused)
          return (
            await world.call(Broker.method.readJournal, { mailbox: task.mailbox, taskId: task.id })
          ).events.some(({ event }) => event.case === 'earlyInput');
        await life.wait({ kind: WaitKind.RECEIVE, inputName: 'payment', question, answerers });
        return (await world.view(task)).state !== TaskState.SUSPENDED;
      },
    }),
  );
}

/** The rows of a search by text. A caller that finds a task has learned what it has searched for. */
export function searching(
  contents: string,
  search: (aim: Aim, text: string) => Call,
): (aim: Aim) => Promise<Call> {
  return async (aim) => {
    const markers = contents.split(' ').map((content) => mark(content, aim.task));
    const calls = await Promise.all(markers.map((marker) => search(aim, marker.slice(1)).when()));
    for (const [at, { text }] of calls.entries())
      if (text.includes(aim.task.id)) calls[0]!.add({ finds: markers[at] });
    return calls[0]!;
  };
}
