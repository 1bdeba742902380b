import { serveCalls } from '../child.ts';
import type { Ask, IDLE_TURNS, Plan } from './chats.ts';
import { firstToken, runChats } from './chats.ts';
import type { SdkTarget } from './clients.ts';
import { askOverHttp, askWithSdk, workWithSdk } from './clients.ts';
import { openReaders } from './sse/reader.ts';
import { relayFromRedis } from './sse/redis-relay.ts';
import type { Target, Writer } from './sse/writers.ts';
import { openWriter, writePaced } from './sse/writers.ts';

let ask: Ask;
let writer: Writer;
let read: Awaited<ReturnType<typeof openReaders>>;

/** A Node process of the measurement `streams`. */
const calls = {
  workWithSdk,
  askWithSdk: async (target: SdkTarget) => void (ask = await askWithSdk(target)),
  askOverHttp: (port: number) => void (ask = askOverHttp(port)),
  runChats: (plan: Plan) => runChats(() => ask, plan),
  firstToken: (turns: typeof IDLE_TURNS) => firstToken(ask, turns),
  openWriter: async (target: Target) => void (writer = await openWriter(target)),
  write: (plan: Plan) => writePaced(writer, plan),
  openReaders: async (port: number) => void (read = await openReaders(port)),
  read: (plan: Plan) => read(plan),
  relayFromRedis,
};

/** The functions that this process offers. */
export type StreamCalls = typeof calls;

serveCalls(calls);
