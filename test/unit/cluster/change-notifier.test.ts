import { expect, test } from '@jest/globals';
import type { ClusterListener } from '../../../src/cluster/cluster.ts';
import { ChangeNotifier } from '../../../src/cluster/change-notifier.ts';
import { HubError } from '../../../src/std/errors.ts';
import { VirtualClock } from '../../support/clock.ts';

test('an exceeded feature level is reported even if it occurred before the listener was set', () => {
  const clock = new VirtualClock();
  const notices = new ChangeNotifier(clock);
  const notifications: string[] = [];
  const listener = {
    levelExceeded: ({ message }: HubError) => notifications.push(message),
    membersChanged: () => notifications.push('members'),
  } as unknown as ClusterListener;
  notices.membersChanged();
  notices.levelExceeded(new HubError('precondition', 'outgrown'));
  notices.setListener(listener);
  clock.advance(1);
  expect(notifications).toEqual(['outgrown']);
  notices.membersChanged();
  clock.advance(1);
  expect(notifications).toEqual(['outgrown', 'members']);
});
