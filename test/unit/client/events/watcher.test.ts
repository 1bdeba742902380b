import { beforeEach, expect, test } from '@jest/globals';
import { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { FakeBroker } from '../../../support/brokers/fake-broker.ts';

let broker: FakeBroker;
const warnings: string[] = [];
const logger = { ...silent, warn: (_fields: object, message: string) => warnings.push(message) };

beforeEach(() => {
  broker = new FakeBroker();
  warnings.length = 0;
});

test('a watcher continues after errors, logs each once, and warns about missed events', async () => {
  const hub = await broker.connected({ logger });
  const seen: string[] = [];
  broker.link.answer = { next: '1' };
  const watcher = await hub.watch('planner', ({ id }) => seen.push(id));
  broker.link.answer = new HubError('unavailable', 'no broker serves it');
  await broker.pass(2000);
  expect(warnings).toEqual(["planner can't be watched now: no broker serves it"]);
  broker.link.answer = { next: '2', incomplete: true, events: [{ id: 'a' }] };
  await broker.pass(250);
  expect(warnings.slice(1)).toEqual(['some task events of planner were missed']);
  broker.link.answer = new HubError('permission', 'planner may not read planner');
  await broker.pass(1000);
  broker.link.answer = { next: '3', events: [{ id: 'b' }] };
  await broker.pass(4000);
  expect(seen).toEqual(['a']);
  await broker.pass(250);
  watcher.close();
  await watcher.closed;
  await broker.pass(1000);
  expect(seen).toEqual(['a', 'b']);
});

test('a refused watcher does not start, and a running watcher ends with its connection', async () => {
  const hub = await broker.connected({ logger });
  broker.link.answer = new HubError('permission', 'spy may not read planner');
  await expect(hub.watch('planner', () => {})).rejects.toMatchObject({ code: 'permission' });
  broker.link.answer = {};
  const { closed } = await hub.watch('planner', () => {});
  broker.link.break(new HubError('unauthenticated', 'the token was withdrawn'));
  const ended = expect(closed).rejects.toMatchObject({ code: 'unauthenticated' });
  await broker.pass(250);
  await ended;
  expect(warnings).toEqual([]);
});

test('closing the client closes its watchers', async () => {
  const hub = await broker.connected({ logger });
  const { closed } = await hub.watch('planner', () => {});
  await broker.close(hub);
  await closed;
  expect(warnings).toEqual([]);
});
