import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { Node } from '../node.ts';
import { ReleasedWorker } from '../traffic/released-worker.ts';
import { countsAsDead, startNodes } from './default-cluster.ts';

const FAULTS = ['all brokers freeze', 'a broker freezes', 'a broker loses NATS', 'NATS hangs'] as const;
/** How often in a row a load balancer may send a worker back to the faulty broker. */
const MAX_RETURNS = 2;
/** Longer than any grace period. */
const SETTLE_MS = 50_000;
/** When the task of a quick worker must have moved, if that worker fails together with its broker. */
const REDELIVERY_MS = 15_000;

/**
 * Runs a seed in which brokers or NATS hang and recover, with the default timeouts. Healthy workers must keep their
 * tasks, although other workers wait for them. The task of a worker that dies meanwhile must be redelivered.
 *
 * @throws InvariantViolation
 */
export function runSilence(seed: number, trace: (line: string) => void = () => {}): void {
  const random = new SeededRandom(seed);
  const clock = new VirtualClock({ random: () => random.float() });
  const nodes = startNodes(clock, random);
  const victim = nodes[random.below(nodes.length)]!;
  const healthy = nodes.filter((node) => node !== victim);
  const isDead = (node: Node): boolean => countsAsDead(nodes, node);
  const start = (mailbox: string, first: Node, isQuick = false): ReleasedWorker => {
    const route = [first, ...Array<Node>(random.below(MAX_RETURNS + 1)).fill(victim)];
    const choose = (): Node => route.shift() ?? healthy[random.below(healthy.length)]!;
    return new ReleasedWorker(clock, mailbox, choose, isQuick ? isDead : undefined);
  };
  const startPair = (node: Node, index: number, isQuick: boolean) => {
    const mailbox = `type:job${index}`;
    const holder = start(mailbox, node, isQuick);
    holder.send({ publish: [{ batch: 1n, tasks: [{ to: mailbox, id: 'task' }] }] });
    clock.advance(200 + random.below(800));
    return { mailbox, holder, rival: start(mailbox, healthy[index % healthy.length]!) };
  };
  const gateways = [victim, victim, victim, ...nodes];
  const pairs = [...gateways, ...gateways].map((node, index) =>
    startPair(node, index, index >= gateways.length),
  );
  const colocated = [0, 1, 2, 3].map((index) => startPair(victim, pairs.length + index, true));
  clock.advance(100);

  const fault = FAULTS[seed % FAULTS.length]!;
  const ms = random.chance(0.5) ? 60_000 : random.below(45_000);
  const faulty = fault.startsWith('a broker') ? [victim] : nodes;
  trace(`*** ${fault} for ${ms} ms: ${faulty.map(({ id }) => id).join()}`);
  for (const node of faulty) {
    if (fault.includes('NATS')) node.connect(false);
    else node.processClock.pause();
  }
  const dead = [...pairs.splice(random.below(pairs.length), 1), ...colocated];
  for (const { holder } of dead) holder.die();
  clock.advance(Math.min(ms, REDELIVERY_MS));
  if (ms >= REDELIVERY_MS && faulty.length === 1 && colocated.some(({ rival }) => rival.leases.length === 0))
    throw new InvariantViolation('the task of a quick worker that has died is redelivered late');
  clock.advance(Math.max(0, ms - REDELIVERY_MS));
  for (const node of faulty) {
    if (fault.includes('NATS')) node.connect(true);
    else node.processClock.resume();
    clock.advance(random.below(4000));
  }
  clock.advance(SETTLE_MS);

  for (const { mailbox, holder, rival } of pairs) {
    if (holder.leases.length !== 1 || rival.leases.length > 0 || holder.aborts.length > 0)
      throw new InvariantViolation(
        `the healthy worker of ${mailbox} has lost its task: ${holder.aborts.join()}`,
      );
  }
  if (dead.some(({ rival }) => rival.leases.length !== 1))
    throw new InvariantViolation('the task of a dead worker was not redelivered once');
}
