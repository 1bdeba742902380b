import { expect, test } from '@jest/globals';
import type { ClusterListener } from '../../../src/cluster/cluster.ts';
import { ChangeNotifier } from '../../../src/cluster/change-notifier.ts';
import { HubError } from '../../../src/std/errors.ts';
import { VirtualClock } from '../../support/clock.ts';

test('an exceeded feature level is reported even if it occurred before the listener was set', () => {
  const clock = new VirtualClock();
  const notices = new ChangeNotifier(clock);
  const told: string[] = [];
  const listener = {
    levelExceeded: ({ message }: HubError) => told.push(message),
    membersChanged: () => told.push('members'),
  } as unknown as ClusterListener;
  notices.membersChanged();
  notices.levelExceeded(new HubError('precondition', 'outgrown'));
  notices.setListener(listener);
  clock.advance(1);
  expect(told).toEqual(['outgrown']);
  notices.membersChanged();
  clock.advance(1);
  expect(told).toEqual(['outgrown', 'members']);
});
