/** The support agents of a release, whose unfinished tasks pass between the adapters of that release and this checkout. */
import { expect } from '@jest/globals';
import type { Call } from '../../support/frameworks/support-services.ts';
import { poll } from '../polling.ts';
import type { BrokerProcess } from '../sandbox.ts';
import { Sandbox } from '../sandbox.ts';
import { untilState } from '../task-views.ts';
import type { Release } from '../versions.ts';
import { CURRENT, REPLAY_1_RELEASE } from '../versions.ts';
import type { Agent } from './agent-site.ts';
import { openSite } from './agent-site.ts';
import { expectNoReplayWarning, expectReleasedKeys } from './checks.ts';

export const UNDISTURBED: readonly Call[] = ['plan', 'orders', 'policy', 'decide', 'refunds', 'answer'];
export const ANSWER = 'The money is on its way.';
const TEXTS = { plan: 'Let me look at your order. ', decide: 'I can refund your teapot. ' };
const WHOLE_TEXT = TEXTS.plan + TEXTS.decide + ANSWER;

type Kill = Call | 'approval';

/**
 * What readers keep of an agent without `output`, whose last worker is of this checkout: only the text that workers of the
 * release have emitted, and only if such a worker has then asked the question.
 */
function remainingText(release: Release, kills: readonly Kill[]): string {
  const order: Kill[] = UNDISTURBED.toSpliced(UNDISTURBED.indexOf('refunds'), 0, 'approval' as Call);
  const isOfRelease = (call: Call): boolean =>
    kills.filter((kill) => order.indexOf(kill) <= order.indexOf(call)).length % 2 === 0;
  if (!isOfRelease('decide') && release !== REPLAY_1_RELEASE) return '';
  return (['plan', 'decide'] as const).map((call) => (isOfRelease(call) ? TEXTS[call] : '')).join('');
}

/**
 * Runs one conversation, and kills its worker at each of the `kills`. The first worker has the SDK of the release, and the
 * versions alternate. Checks that only the calls that were cut off are repeated, and that the refund has the release's key.
 */
export async function expectAgentToContinue(
  release: Release,
  broker: BrokerProcess,
  agent: Agent,
  kills: readonly Kill[],
): Promise<void> {
  await using sandbox = new Sandbox();
  const { services, namespace, ...site } = await openSite(sandbox, release, broker, agent);
  const startWorker = (turn: number) => site.startWorker(turn % 2 === 0 ? release : CURRENT);
  await using hub = await site.connect(release);
  const stream = hub.stream({
    to: 'type:support',
    payload: 'My teapot is broken.',
    serialKey: 'chat',
    backoffMs: 1,
  });
  const approvals: unknown[] = [];
  const converse = async (): Promise<string | undefined> => {
    for await (const event of stream) {
      if (event.kind === 'end') return event.result.error || event.result.text();
      if (event.kind !== 'question') continue;
      if (approvals.push(event.content.json()) > 1 || !kills.includes('approval'))
        await hub.answer(stream, true, { question: event.number });
    }
    return undefined;
  };
  const ended = converse();
  for (const [turn, kill] of kills.entries()) {
    await using worker = startWorker(turn);
    const reached = kill === 'approval' ? untilState(hub, stream, 'suspended') : services.hangIn(kill);
    expect(await worker.during(Promise.race([reached.then(() => kill), ended]))).toBe(kill);
    // The other tool runs at the same time.
    if (kill === 'policy')
      await poll(async () =>
        (await hub.steps(stream)).some(({ result }) => result?.text().includes(services.order)),
      );
    await worker.end('SIGKILL');
    if (kill === 'approval') await hub.answer(stream, true);
  }
  const isGraphExample = agent.name === 'LangGraph' && !agent.folder && release !== REPLAY_1_RELEASE;
  // Release 0.4.0 has hashed the random id of the example's `HumanMessage`, so no later run has the same prompt.
  const needsCure = isGraphExample && release.name === 'release 0.4.0';
  if (needsCure) {
    await using worker = startWorker(kills.length);
    await using current = await site.connect(CURRENT);
    const lookUp = () => current.getTask({ mailbox: stream.mailbox, id: stream.id });
    await worker.during(poll(async () => (await lookUp())?.waitsFor === 'held'));
    expect((await lookUp())!.hold!.reason).toMatch(/another prompt.*on_change="continue"/);
    await worker.end('SIGKILL');
  }
  await using worker = needsCure
    ? site.startWorker(CURRENT, (source) => source.replace('App(', 'App(on_change="continue", '))
    : startWorker(kills.length);
  expect(await worker.during(ended)).toBe(ANSWER);

  expect(stream.text).toBe(
    agent.folder || release.isAtLeast('0.9.0') ? WHOLE_TEXT : remainingText(release, kills),
  );
  expect(services.calls.toSorted()).toEqual(
    [...UNDISTURBED, ...kills.filter((kill) => kill !== 'approval')].sort(),
  );
  const { key, ...refund } = services.refunds[0]!;
  expect(approvals).toMatchObject([{ tool: 'refund', arguments: refund }]);
  expect(services.refunds.at(-1)).toEqual({ key, ...refund });
  // The LangGraph example appends the id of the tool call. From release 0.4.0 on, it makes a UUID of both.
  if (!isGraphExample) await expectReleasedKeys(release, hub, stream, key.split(':', 1), namespace);
  if (needsCure) {
    const task = await hub.getTask({ mailbox: stream.mailbox, id: stream.id, includeHistory: true });
    expect(task!.replayWarnings).toMatchObject([{ kind: 'held' }, { kind: 'changed' }]);
  } else if (release !== REPLAY_1_RELEASE) await expectNoReplayWarning(hub, stream);
  expect((await hub.taskTree(stream))!.tasks[0]!.totalCost).toBe(services.tokens);
}
