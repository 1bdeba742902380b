import { expect, test } from '@jest/globals';
import { FailureDetector } from '../../../src/cluster/failure-detector.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { SeededRandom } from '../../support/random.ts';
import { ProcessClock } from '../../support/sim/fakes/process-clock.ts';
import { SimBus } from '../../support/sim/fakes/sim-bus.ts';

const DEAD_AFTER_MS = 1750;
const CHECK_MS = 125;

/** The detectors of two brokers with the default settings. The watcher is healthy. */
class Pair {
  readonly time = new VirtualClock();
  readonly bus = new SimBus(new SeededRandom(1), () => 1);
  readonly peerClock = new ProcessClock(this.time);
  /** The peer's silence at each time that the watcher has declared it dead. */
  readonly silencesMs: number[] = [];
  readonly peer = this.start('peer', this.peerClock, silent);
  readonly watcher = this.start('watcher', new ProcessClock(this.time), {
    ...silent,
    warn: ({ silentMs }) => void this.silencesMs.push(silentMs),
  });

  constructor() {
    this.time.advance(1000);
  }

  /** Suspends the peer right after a heartbeat, so that its next heartbeat follows after that time. */
  stall(ms: number): void {
    let hasSent = false;
    this.bus.sent = (from) => (hasSent ||= from === 'peer');
    this.time.run(() => hasSent);
    this.peerClock.pause();
    this.time.advance(ms);
    this.peerClock.resume();
    this.time.advance(2);
  }

  private start(self, clock, logger): FailureDetector {
    const detector = new FailureDetector({
      self,
      bus: this.bus.end(self, clock),
      clock,
      logger,
      pulseMs: 500,
      deadAfterMs: DEAD_AFTER_MS,
      loadReport: () => ({
        loadScore: 0,
        agents: 0,
        sessions: 0,
        tasksPerSecond: 0,
        full: [],
        recipients: [],
      }),
      claimChanged() {},
      livenessChanged() {},
      reachableAgain() {},
    });
    detector.start();
    return detector;
  }
}

test.each<[string, (pair: Pair) => void, number]>([
  ['was punctual', () => {}, 0],
  ['was late', (pair) => pair.stall(1000), 1350],
  ['was very late', (pair) => pair.stall(1700), 3500],
  [
    'was very late half a minute ago',
    (pair) => {
      pair.stall(1700);
      pair.time.advance(30_000);
    },
    0,
  ],
  [
    'was punctual, but has lost heartbeats',
    ({ bus, time }) => {
      bus.cut('peer', 'watcher');
      time.advance(600);
      bus.heal();
      time.advance(1000);
    },
    0,
  ],
])('the time until a killed broker that %s counts as dead', (_, before, extraMs) => {
  const pair = new Pair();
  before(pair);
  pair.peerClock.end();
  pair.time.advance(10_000);
  expect(pair.watcher.isLive('peer')).toBe(false);
  expect(pair.silencesMs).toHaveLength(1);
  expect(pair.silencesMs[0]).toBeGreaterThanOrEqual(DEAD_AFTER_MS + extraMs);
  expect(pair.silencesMs[0]).toBeLessThanOrEqual(DEAD_AFTER_MS + extraMs + CHECK_MS);
});

test.each([
  [[1000, 2500, 5000, 5000], 0],
  [[2500], 1],
  [[2500, 2500, 2500], 1],
  [[1700, 6000, 6000], 2],
])('a broker that stalls for %j ms is declared dead %i times', (stallsMs, deaths) => {
  const pair = new Pair();
  for (const ms of stallsMs) pair.stall(ms);
  expect(pair.silencesMs).toHaveLength(deaths);
  expect(pair.watcher.isLive('peer')).toBe(true);
});

test.each([200, 500, 1000, 1500])(
  'a broker with iterations of %i ms is neither dead nor cut off',
  (iterationMs) => {
    const { time, peerClock, peer, silencesMs } = new Pair();
    peerClock.slowDown(() => iterationMs);
    for (let ms = 0; ms < 60_000; ms += 100) {
      time.advance(100);
      expect(peer.isCutOff).toBe(false);
    }
    expect(silencesMs).toEqual([]);
    expect(peer.isLive('watcher')).toBe(true);
  },
);

test('a slow broker that announces its stop is dead at once', () => {
  const pair = new Pair();
  pair.stall(1700);
  pair.peer.stop();
  pair.time.advance(2);
  expect(pair.watcher.isLive('peer')).toBe(false);
});
