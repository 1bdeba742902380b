/** Builds and runs the driver programs of the SDKs. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { COMPILED } from '../../support/brokers/serve.ts';
import { Inbox } from '../../support/inbox.ts';
import { buildGoProgram } from '../../support/clients/go-build.ts';
import { preparePython } from '../../support/clients/python.ts';
import type { Operations, Output } from './protocol.ts';
import { lineOf } from './protocol.ts';

const HERE = import.meta.dirname;

/** How to start a driver. */
export interface Command {
  readonly program: string;
  readonly args: readonly string[];
  /** Variables that the program needs. */
  readonly env?: NodeJS.ProcessEnv;
}

/** For each SDK, prepares its driver and returns the command. Build output goes into `dir`. */
export const DRIVERS: Readonly<Record<string, (dir: string) => Promise<Command>>> = {
  TypeScript: () =>
    Promise.resolve({
      program: process.execPath,
      args: [join(HERE, 'typescript/main.ts')],
      env: { NODE_COMPILE_CACHE: COMPILED },
    }),
  async Python() {
    const { path, env } = await preparePython();
    return {
      program: path,
      args: ['-B', join(HERE, 'python/main.py')],
      env: { PYTHONPATH: env['PYTHONPATH'] },
    };
  },
  async Go(dir) {
    const program = join(dir, 'driver');
    await buildGoProgram(join(HERE, 'go/main.go'), program);
    return { program, args: [] };
  },
};

/** The operations of a driver on the connection of one agent. A call rejects with the SDK's error message. */
export type Agent = { readonly name: string } & {
  readonly [Op in keyof Operations]: (
    args: Parameters<Operations[Op]>[0],
  ) => Promise<ReturnType<Operations[Op]>>;
};

/** A running driver program. */
export class Driver {
  /** All events so far, in order. */
  readonly events: string[] = [];
  /** The SDK's log output. */
  stderr = '';
  private readonly child: ChildProcessWithoutNullStreams;
  private readonly closed: Promise<unknown>;
  private readonly outputs = new Inbox<Output>();
  private calls = 0;

  /** The driver inherits no variables, so that `AGENTHUB_*` of the developer's shell have no effect. */
  constructor({ program, args, env }: Command, variables: Readonly<Record<string, string>> = {}) {
    this.child = spawn(program, args, { env: { ...env, ...variables } });
    this.child.stderr.setEncoding('utf8').on('data', (text: string) => (this.stderr += text));
    // A driver that has crashed is reported when it closes.
    this.child.stdin.on('error', () => {});
    createInterface(this.child.stdout).on('line', (line) => {
      const output = JSON.parse(line) as Output;
      if (output.event !== undefined) this.events.push(output.event);
      this.outputs.push(output);
    });
    this.closed = once(this.child, 'close').then(() => {
      this.outputs.end(new Error(`the driver has exited: ${this.stderr}`));
    });
  }

  /** Opens a connection for an agent. */
  async connect(name: string, options: Parameters<Operations['connect']>[0]): Promise<Agent> {
    const bind =
      <Op extends keyof Operations>(op: Op) =>
      (args: Parameters<Operations[Op]>[0]) =>
        this.call(name, op, args) as Promise<ReturnType<Operations[Op]>>;
    const agent: Agent = {
      name,
      connect: bind('connect'),
      close: bind('close'),
      work: bind('work'),
      stop: bind('stop'),
      publish: bind('publish'),
      publishBatch: bind('publishBatch'),
      request: bind('request'),
      stream: bind('stream'),
      events: bind('events'),
      answer: bind('answer'),
      wake: bind('wake'),
      steps: bind('steps'),
      getQuestion: bind('getQuestion'),
      getRecord: bind('getRecord'),
      search: bind('search'),
      cancel: bind('cancel'),
      getTask: bind('getTask'),
      listTasks: bind('listTasks'),
      listAgents: bind('listAgents'),
      erase: bind('erase'),
      waitForErasure: bind('waitForErasure'),
      getErasure: bind('getErasure'),
      listErasures: bind('listErasures'),
      openGate: bind('openGate'),
    };
    await agent.connect(options);
    return agent;
  }

  /** Resolves when the driver has written this event. Each occurrence resolves one wait. */
  async event(text: string): Promise<void> {
    await this.outputs.next(({ event }) => event === text);
  }

  /** Ends the driver. Calls that are still open reject. */
  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.closed;
  }

  private async call(agent: string, op: string, args: object): Promise<unknown> {
    const call = ++this.calls;
    this.child.stdin.write(lineOf({ call, agent, op, args }));
    const { value, error } = await this.outputs.next((output) => output.call === call);
    if (error !== undefined) throw new Error(error);
    return value;
  }
}
