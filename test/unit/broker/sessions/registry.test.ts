import { describe, expect, test } from '@jest/globals';
import { type LocalSession, SessionRegistry } from '../../../../src/broker/sessions/registry.ts';
import { VirtualClock } from '../../../support/clock.ts';

const GRACE = 10_000;

class Desk {
  readonly clock = new VirtualClock();
  readonly gone: string[] = [];
  readonly sessions = new SessionRegistry(this.clock, GRACE, false, (session) => this.gone.push(session));

  connect(session: string, agents = 1, incarnation = 1): LocalSession {
    // The registry needs only these members.
    const known = { session, agents, incarnation, connected: true, replaced() {} };
    const registered = known as unknown as LocalSession;
    this.sessions.connect(registered);
    return registered;
  }
}

describe('disconnected sessions', () => {
  test('a disconnected session is alive during its grace period, and then ends once', () => {
    const desk = new Desk();
    desk.connect('a');
    desk.sessions.lose('a');
    desk.clock.advance(GRACE / 2);
    desk.sessions.lose('a');
    desk.clock.advance(GRACE / 2 - 1);
    expect([desk.sessions.isAlive('a'), desk.gone]).toEqual([true, []]);
    desk.clock.advance(1);
    expect([desk.sessions.isAlive('a'), desk.gone, desk.sessions.size]).toEqual([false, ['a'], 0]);
  });

  test('a session that resumes within its grace period does not end', () => {
    const desk = new Desk();
    desk.connect('a');
    desk.sessions.lose('a');
    desk.clock.advance(GRACE - 1);
    const again = desk.connect('a');
    desk.clock.advance(GRACE * 2);
    expect([desk.gone, desk.sessions.get('a')]).toEqual([[], again]);
  });

  test('a disconnected session that is closed ends at once, and only once', () => {
    const desk = new Desk();
    desk.connect('a');
    desk.sessions.lose('a');
    desk.sessions.end('a');
    desk.clock.run();
    expect(desk.gone).toEqual(['a']);
  });
});

describe('ended sessions', () => {
  test('an expired session may resume at any time, but only with a later incarnation', () => {
    const desk = new Desk();
    desk.connect('a', 1, 3);
    desk.sessions.lose('a');
    desk.clock.advance(100 * GRACE);
    expect([2, 3, 4].map((incarnation) => desk.sessions.isResumable('a', incarnation))).toEqual([
      false,
      false,
      true,
    ]);
  });

  test('a session that its client closed can not resume', () => {
    const desk = new Desk();
    desk.connect('a');
    desk.sessions.end('a', false);
    expect(desk.sessions.isResumable('a', 2)).toBe(false);
  });
});

describe('the recovery grace period', () => {
  test('a session that resumed and ended is not alive during the recovery grace period', () => {
    const desk = new Desk();
    desk.sessions.remember([]);
    desk.connect('a');
    desk.sessions.end('a');
    expect([desk.sessions.isAlive('a'), desk.sessions.isAlive('b')]).toEqual([false, true]);
  });

  test('unknown sessions count as alive during the recovery grace period', () => {
    const desk = new Desk();
    expect(desk.sessions.isAlive('stranger')).toBe(false);
    desk.sessions.remember([]);
    expect(desk.sessions.isAlive('stranger')).toBe(true);
    desk.clock.advance(GRACE);
    expect(desk.sessions.isAlive('stranger')).toBe(false);
  });

  test.each([3_600_000, -3_600_000])(
    'the recovery grace period is unaffected when the clock is set by %d ms',
    (ms) => {
      const desk = new Desk();
      desk.sessions.remember([]);
      desk.clock.set(ms);
      desk.clock.advance(GRACE - 1);
      expect(desk.sessions.isAlive('stranger')).toBe(true);
      desk.clock.advance(1);
      expect(desk.sessions.isAlive('stranger')).toBe(false);
    },
  );

  test('sessions that the log names expire after the grace period, and do not count as connected', () => {
    const desk = new Desk();
    desk.sessions.remember(['of before']);
    expect(desk.sessions.connected).toBe(0);
    desk.connect('new', 3);
    expect([desk.sessions.connected, desk.sessions.agents]).toEqual([1, 3]);
    desk.sessions.lose('new');
    expect(desk.sessions.connected).toBe(0);
    desk.clock.run();
    expect(desk.gone).toEqual(['of before', 'new']);
  });
});

test('no session expires after the registry is closed', () => {
  const desk = new Desk();
  desk.connect('a');
  desk.sessions.lose('a');
  desk.sessions.close();
  desk.clock.run();
  expect(desk.gone).toEqual([]);
});
