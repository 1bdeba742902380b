import { expect, test } from '@jest/globals';
import { EventRecorder } from '../../../operator/kube/events.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { SeededRandom } from '../../support/random.ts';
import { configMap, ScriptedKube } from '../../support/operator/scripted-kube.ts';

test('an event is written at once, whenever it is recorded', async () => {
  for (let microtasks = 0; microtasks < 20; microtasks++) {
    const kube = new ScriptedKube();
    const recorder = new EventRecorder({
      kube,
      clock: new VirtualClock(),
      random: new SeededRandom(1),
      logger: silent,
      controller: 'agenthub.io/operator',
      instance: 'operator-0',
    });
    const record = (note: string): void =>
      recorder.record(configMap('a', '1'), { type: 'Normal', reason: 'Scaled', action: 'Scaling', note });
    record('first');
    await Promise.resolve();
    const answered = kube.take('create').answer({});
    for (let index = 0; index < microtasks; index++) await Promise.resolve();
    record('second');
    await answered;
    expect(kube.calls.map(({ verb }) => verb)).toEqual(['create']);
  }
});
