import { EventEmitter, once } from 'node:events';
import { afterAll, beforeAll, expect } from '@jest/globals';
import { CURRENT, LAST_RELEASE } from '../release/versions.ts';
import { until } from '../support/inbox.ts';
import type { Fault } from './agent/deployment.ts';
import { Deployment } from './agent/deployment.ts';
import type { Point, Report } from './agent/protocol.ts';
import { POINTS } from './agent/protocol.ts';
import type { Readers } from './agent/ticket.ts';
import { Ticket } from './agent/ticket.ts';

/** Ways to kill an agent loop with durable steps. Each checks the promises of steps for all its tasks. */
export interface StepFaults {
  /** Holds a task at each point of the loop, in each mailbox, and then injects the fault. */
  atAllPoints(fault: Fault): Promise<void>;
  /** Holds one task at each point in turn, and injects the fault each time. */
  inTurn(fault: Fault): Promise<void>;
}

/** Runs the agent and that many brokers for the tests of the enclosing `describe`. */
export function stepFaults(brokers: number): StepFaults {
  const deployment = new Deployment(brokers);
  const recoveries = new EventEmitter().setMaxListeners(0);
  const rounds = { current: () => deployment.round, next: () => once(recoveries, `${deployment.round + 1}`) };
  let readers: Readers | undefined;

  beforeAll(async () => {
    await deployment.start();
    readers = {
      current: await CURRENT.connect(deployment.address, 'current'),
      released: await LAST_RELEASE.connect(deployment.address, 'released'),
    };
  });

  afterAll(async () => {
    await Promise.all([readers?.current.close(), readers?.released.close()]);
    await deployment.remove();
  });

  function ticketFor(mailbox: string, points: readonly Point[]): Ticket {
    const holds = Object.fromEntries(points.map((point, index) => [deployment.round + index, point]));
    return new Ticket({ mailbox, id: `${mailbox}, round ${deployment.round}, ${points[0]}` }, holds, rounds);
  }

  /** Injects each fault when all tickets are held. Resolves with the reports about each ticket. */
  async function run(tickets: readonly Ticket[], faults: readonly Fault[]): Promise<Report[][]> {
    const reports = (): Report[][] => {
      const all = deployment.reports();
      return tickets.map(({ task }) => all.get(task.id) ?? []);
    };
    const running = Promise.all(tickets.map((ticket) => ticket.run(readers!)));
    let hasEnded = false;
    running.catch(() => {}).finally(() => (hasEnded = true));
    for (const fault of faults) {
      await until(() => hasEnded || reports().every((own, index) => tickets[index]!.isHeld(own)));
      if (hasEnded) await running;
      expect(hasEnded).toBe(false);
      await deployment.inject(fault);
      recoveries.emit(`${deployment.round}`);
    }
    await running;
    // The end of a task may overtake the agent's last lines.
    await until(() => reports().every((own) => own.some(isLastReport)));
    const final = reports();
    tickets.forEach((ticket, index) => ticket.expectPromisesKept(final[index]!));
    const keys = final.flat().flatMap((report) => (report.kind === 'refunded' ? [report.key] : []));
    expect(new Set(keys).size).toBe(tickets.length);
    return final;
  }

  return {
    async atAllPoints(fault) {
      const tickets = deployment.mailboxes.flatMap((mailbox) =>
        POINTS.map((point) => ticketFor(mailbox, [point])),
      );
      const reports = await run(tickets, [fault]);
      // The kill must have cut off a refund that had been paid, so that its key mattered.
      const refundsOf = (own: Report[]): number => own.filter(({ kind }) => kind === 'refunded').length;
      if (fault.agent) expect(refundsOf(reports[POINTS.indexOf('refund returns')]!)).toBeGreaterThan(1);
    },
    async inTurn(fault) {
      const sequence = POINTS.map(() => fault);
      await run([ticketFor(deployment.mailboxes[0]!, POINTS)], sequence);
    },
  };
}

function isLastReport(report: Report): boolean {
  return report.kind === 'finished' && report.step === 'answer';
}
