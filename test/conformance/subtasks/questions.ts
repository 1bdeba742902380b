import { status } from '@grpc/grpc-js';
import { expect, test } from '@jest/globals';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Agent } from '../../support/clients/agent.ts';
import { textContent } from '../../support/clients/event-text.ts';
import type { SubtasksFixture } from './fixture.ts';
import { rawTrees } from './raw-tree.ts';

const NOT_WAITING = { code: status.FAILED_PRECONDITION };

/** Tests that the questions of descendants reach the readers of the root, and are answered there. */
export function testQuestions(fixture: SubtasksFixture): void {
  const start = rawTrees(fixture);

  test.each(['', 'tenant'])(
    'a grandchild is answered at its running root (namespace "%s")',
    async (namespace) => {
      const tree = await start({}, namespace);
      await tree.start('child');
      const grandchild = await tree.start('grandchild', {}, { mailbox: tree.childMailbox, id: 'child' });
      await tree.ask(grandchild, 'refund?');
      expect(await tree.openQuestions()).toEqual(['1 grandchild refund?']);
      expect((await tree.get()).task).toMatchObject({
        state: TaskState.RUNNING,
        subtaskQuestions: [{ question: { mailbox: tree.childMailbox, questionNumber: 2 } }],
      });
      expect(await tree.answer('yes')).toMatchObject({ number: 1, duplicate: false });
      expect([await tree.events(), await tree.openQuestions()]).toEqual([
        ['asks grandchild refund?', 'closed 1'],
        [],
      ]);
      expect((await tree.nextChild()).continuation.inputs).toEqual(['yes']);
      await tree.root.complete();
    },
  );

  test('an input that is sent again never answers a later question, not even after the end', async () => {
    const tree = await start();
    await tree.ask(await tree.start('child', { requester: 'lead', keepResult: true }), '40 euros?');
    await tree.answer('yes');
    const second = await tree.ask(await tree.nextChild(), '400 euros?');
    const duplicate = { number: 1, duplicate: true };
    expect(await tree.answer('yes')).toMatchObject(duplicate);
    expect(await tree.answer('yes', { questionNumber: second })).toMatchObject(duplicate);
    await expect(tree.answer('late', { questionNumber: 1 })).rejects.toMatchObject(NOT_WAITING);
    await tree.root.suspend('anything else?');
    expect(await tree.answer('yes')).toMatchObject(duplicate);
    expect(await tree.openQuestions()).toEqual([`${second} child 400 euros?`]);
    await expect(tree.answer('no')).rejects.toMatchObject({
      ...NOT_WAITING,
      details: expect.stringContaining('"anything else?"'),
    });
    await tree.answer('no', { questionNumber: await tree.root.questionAt(fixture.deployment.near) });
    tree.root = await tree.root.next();
    expect(tree.root.continuation.inputs).toEqual(['no']);
    await tree.root.complete();
    await tree.untilState('child', TaskState.CANCELLED);
    expect(await tree.answer('yes')).toMatchObject(duplicate);
    await expect(tree.answer('new', { questionNumber: second })).rejects.toMatchObject(NOT_WAITING);
  });

  test('of several questions, the sender must choose one, and its schema is checked', async () => {
    const tree = await start();
    await tree.ask(await tree.start('a'), 'name?');
    await tree.ask(await tree.start('b'), 'amount?', { step: 'q', schema: '{"type":"integer"}' });
    await expect(tree.answer('40')).rejects.toMatchObject({
      ...NOT_WAITING,
      details: expect.stringContaining(
        '2 sub-tasks wait for input; give the number of the question to answer: 1, 2',
      ),
    });
    await expect(tree.answer('many', { questionNumber: 2 })).rejects.toMatchObject({
      code: status.INVALID_ARGUMENT,
      details: expect.stringContaining("does not match the question's schema"),
    });
    await expect(tree.answer('many', { questionNumber: 1 })).rejects.toMatchObject(NOT_WAITING);
    await tree.answer('40', { questionNumber: 2, inputId: 'many' });
    expect((await tree.nextChild()).delivery.task?.id).toBe('b');
    expect(await tree.openQuestions()).toEqual(['1 a name?']);
  });

  test('a question is closed by a direct answer, by its timeout, and by the end of its task', async () => {
    const tree = await start();
    const { near } = fixture.deployment;
    const child = { mailbox: tree.childMailbox, taskId: 'child' };
    await tree.ask(await tree.start('child'), 'a?');
    await near.call(Broker.method.sendInput, { ...child, inputId: 'same', content: textContent('direct') });
    const questionNumber = await tree.ask(await tree.nextChild(), 'b?');
    expect(await tree.answer('routed', { inputId: 'same', questionNumber })).toMatchObject({
      duplicate: false,
    });
    await tree.ask(await tree.nextChild(), 'c?', { step: 'q', timeoutMs: 300n });
    await tree.ask(await tree.nextChild(), 'd?');
    await near.call(Broker.method.cancelTask, child);
    await tree.untilEvents(
      ...[...'abcd'].flatMap((name, at) => [`asks child ${name}?`, `closed ${2 * at + 1}`]),
    );
  });

  test('the root gets no question of a detached child, nor one that the parent answers', async () => {
    const tree = await start();
    await (await tree.start('detached', {}, { detached: true })).suspend('mine?');
    await (await tree.start('answered', {}, { answersQuestions: true })).suspend('mine?');
    await tree.ask(await tree.start('plain'), 'yours?');
    expect(await tree.events()).toEqual(['asks plain yours?']);
  });

  test('the root gets no question of a child whose parent runs on an SDK without steps', async () => {
    const tree = await start();
    const mailbox = `${tree.childMailbox}-released`;
    const released = Agent.open(fixture.deployment.far);
    released.send({ hello: {} });
    await released.welcomes.next();
    await released.attach(1, mailbox);
    await released.publish([{ to: mailbox, id: 'parent', parent: { mailbox: tree.mailbox, id: 'root' } }]);
    await released.delivery();
    await (await tree.start('answered', {}, { mailbox, id: 'parent' })).suspend('mine?');
    await tree.ask(await tree.start('plain'), 'yours?');
    expect(await tree.events()).toEqual(['asks plain yours?']);
    released.send({ goodbye: true });
    await released.status;
  });

  test('a replay closes the questions that were open when the root failed', async () => {
    const tree = await start();
    await tree.ask(await tree.start('child'), 'refund?');
    await tree.fail(tree.root);
    expect(await tree.openQuestions()).toEqual([]);
    await expect(tree.answer('yes')).rejects.toMatchObject(NOT_WAITING);
    await tree.replay();
    expect((await tree.events()).slice(-2)).toEqual(['attempt', 'closed 1']);
    await expect(tree.answer('yes', { questionNumber: 1 })).rejects.toMatchObject(NOT_WAITING);
  });
}
