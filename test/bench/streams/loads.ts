import { setTimeout as sleep } from 'node:timers/promises';
import type { Rig } from '../rig.ts';
import type { Delivery, IdleTimes, Plan } from './chats.ts';
import { nowMs, sleepUntil } from './tokens.ts';

/** Keeps the ends of all answers, which come at once, out of the measured interval. */
const TAIL_MS = 200;
/** Ends a run in which a token never arrives. */
const TIMEOUT_MS = 90_000;

/** The phases of a load, in milliseconds. */
export interface Phases {
  /** While the chats begin. */
  readonly rampMs: number;
  readonly warmMs: number;
  readonly measureMs: number;
}

/** The running processes of a system. */
export interface Deployment {
  /** The CPU time that its processes have used so far, in microseconds. */
  readonly cpuUs: () => ByRole;
  /** @throws Error if a token is lost, repeated or out of order. */
  readonly runChats: (plan: Plan) => Promise<Delivery>;
}

/** A deployment that answers prompts. */
export interface ChatDeployment extends Deployment {
  /** Measures turns without other load. */
  readonly firstToken: () => Promise<IdleTimes>;
}

/** A process stores the tokens, produces them, or reads them for a user. */
export type Role = 'server' | 'worker' | 'reader';

/** A figure for each role that a system has. */
export type ByRole = Readonly<Partial<Record<Role, number>>>;

/** A system under test. */
export interface System<Running extends Deployment = ChatDeployment> {
  readonly name: string;
  /** Runs `use` with new processes. */
  readonly run: <T>(rig: Rig, use: (deployment: Running) => Promise<T>) => Promise<T>;
}

/** The figures of one load. Delays are in milliseconds, and CPU times in microseconds per token. */
export interface Figures extends Omit<Delivery, 'tokens'> {
  readonly chats: number;
  readonly perSecond: number;
  readonly cpuUs: number;
  readonly cpuUsByRole: ByRole;
}

/** The schedule of a load that begins now. */
export function planOf(chats: number, { rampMs, warmMs, measureMs }: Phases): Plan {
  const startMs = nowMs();
  const fromMs = startMs + rampMs + warmMs;
  const toMs = fromMs + measureMs;
  return { chats, startMs, startedMs: startMs + rampMs, fromMs, toMs, endMs: toMs + TAIL_MS };
}

/** Measures so many concurrent chats. */
export async function measureLoad(deployment: Deployment, chats: number, phases: Phases): Promise<Figures> {
  const plan = planOf(chats, phases);
  const cpuAt = (atMs: number): Promise<ByRole> => sleepUntil(atMs).then(deployment.cpuUs);
  const [{ tokens, p50, p99 }, before, after] = await Promise.all([
    inTime(deployment.runChats(plan)),
    cpuAt(plan.fromMs),
    cpuAt(plan.toMs),
  ]);
  const roles = Object.keys(after) as Role[];
  const used = roles.map((role) => [role, (after[role]! - before[role]!) / tokens] as const);
  return {
    chats,
    perSecond: (tokens / phases.measureMs) * 1000,
    p50,
    p99,
    cpuUs: used.reduce((sum, [, us]) => sum + us, 0),
    cpuUsByRole: Object.fromEntries(used),
  };
}

/** Rejects if the answers take so long that one of them must be stuck. */
export function inTime<T>(answers: Promise<T>): Promise<T> {
  const timeout = sleep(TIMEOUT_MS, undefined, { ref: false }).then(() => {
    throw new Error(`an answer has not ended within ${TIMEOUT_MS / 1000} s`);
  });
  return Promise.race([answers, timeout]);
}
