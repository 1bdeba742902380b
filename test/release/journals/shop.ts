import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { expect } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { pythonOf } from '../../support/frameworks/environments.ts';
import type { BrokerProcess, Sandbox } from '../sandbox.ts';
import type { Version } from '../versions.ts';
import { CURRENT } from '../versions.ts';
import type { Point } from './order.ts';
import { Order } from './order.ts';
import { pythonPath, WorkerProcess } from './worker-process.ts';

/** The programs that handle orders. `Python` uses asyncio. */
export const PROGRAMS = ['TypeScript', 'Python', 'Python-threads', 'Go'] as const;
export type Program = (typeof PROGRAMS)[number];

const POINTS: readonly Point[] = ['charge bob', 'write label', 'question', 'pay'];

/** The orders of one program, whose workers have the SDK of a release or of this checkout. */
export class Shop {
  private readonly program: Program;
  private readonly release: Version;
  private readonly commands = new Map<Version, string[]>();
  private readonly placed = new Map<string, Order>();
  /** Those of the first order that has ended with a journal of the release. */
  private stepIds: string[] | undefined;

  private constructor(program: Program, release: Version) {
    this.program = program;
    this.release = release;
  }

  /** Builds the program with the SDKs of the release, this checkout and any others, and starts the server that its steps call. */
  static async open(
    sandbox: Sandbox,
    program: Program,
    release: Version,
    ...others: Version[]
  ): Promise<Shop> {
    const shop = new Shop(program, release);
    const url = await sandbox.listen((request, response) => {
      const respond = async (): Promise<void> => {
        const { order, call, key } = (await json(request)) as Record<'order' | 'call' | 'key', string>;
        response.writeHead(await shop.placed.get(order)!.serve(call, key), { connection: 'close' }).end(call);
      };
      respond().catch(() => response.destroy());
    });
    for (const sdk of new Set([release, CURRENT, ...others]))
      shop.commands.set(sdk, [...(await build(sandbox, program, sdk)), url]);
    return shop;
  }

  /** New orders, one for each point at which {@link begin} stops. `hub` requests and reads them. */
  orders(hub: Hub): Order[] {
    return POINTS.map(() => {
      const order = new Order(hub, `${this.program}-orders-${this.placed.size}`);
      this.placed.set(order.mailbox, order);
      return order;
    });
  }

  /** Starts a worker for these orders. */
  worker(sdk: Version, { grpc }: BrokerProcess, orders: readonly Order[]): WorkerProcess {
    const command = [...this.commands.get(sdk)!, ...orders.map(({ mailbox }) => mailbox)];
    return new WorkerProcess(command, { AGENTHUB_BROKER_ADDR: grpc, PYTHONPATH: pythonPath(sdk) });
  }

  /** Runs each order up to its own point, and kills the worker. */
  async begin(sdk: Version, broker: BrokerProcess, orders: readonly Order[]): Promise<void> {
    await using worker = this.worker(sdk, broker, orders);
    await worker.during(
      Promise.all(orders.map((order, index) => order.runTo(POINTS[index % POINTS.length]!))),
    );
  }

  /**
   * Checks that orders with journals of replay version 1 end with the order, the ids and the keys of the release. In that
   * version, the step that was called first wins every replayed race. The first order has stopped before its race.
   */
  async expectOldJournalsToEnd(sdk: Version, broker: BrokerProcess, orders: readonly Order[]): Promise<void> {
    const vendorOf = (index: number) => (sdk === CURRENT && index === 0 ? this.winner : 'slow');
    await using worker = this.worker(sdk, broker, orders);
    await worker.during(Promise.all(orders.map((order, index) => order.expectToEnd(vendorOf(index)))));
    await this.expectReleasedSteps(broker, orders);
  }

  /** Checks that ended orders have the keys that the release derives, and that all have the same ids. */
  async expectReleasedSteps({ grpc }: BrokerProcess, orders: readonly Order[]): Promise<void> {
    await using hub = await CURRENT.connect(grpc, 'reader');
    for (const order of orders) {
      await order.expectKeysOf(this.release);
      const ids = await order.stepIds(hub);
      expect(ids).toEqual((this.stepIds ??= ids));
    }
  }

  /** Checks that orders with journals of replay version 2 end. */
  async expectNewJournalsToEnd(broker: BrokerProcess, orders: readonly Order[]): Promise<void> {
    await using worker = this.worker(CURRENT, broker, orders);
    await worker.during(Promise.all(orders.map((order) => order.expectToEnd(this.winner))));
  }

  /** Threads and goroutines have no race, and take the first quote. */
  private get winner(): 'fast' | 'slow' {
    return this.program === 'TypeScript' || this.program === 'Python' ? 'fast' : 'slow';
  }
}

async function build(sandbox: Sandbox, program: Program, sdk: Version): Promise<string[]> {
  const source = (file: string): string => join(import.meta.dirname, file);
  if (program === 'TypeScript') return [process.execPath, source('typescript/main.ts'), sdk.sdk];
  if (program !== 'Go')
    return [pythonOf('python'), source('python/main.py'), program === 'Python' ? 'asyncio' : 'threads'];
  const binary = join(sandbox.dir, `orders of ${sdk.name}`);
  await sandbox.runIn(sdk.path('packages/go'), 'go', 'build', '-o', binary, source('go/main.go'));
  return [binary];
}
