/** What the task under test has done in one run, and when its worker crashes. Pure. */
import type { Call } from './change-rules.ts';

/** The end of a step, of a suspension or of a requested sub-task. Each kind is numbered from 1. */
export interface Point {
  readonly kind: 'step' | 'wait' | 'sub-task';
  readonly number: number;
}

/** The probe fills it. It outlasts a run that fails. */
export class Timeline {
  /** The points that the task has reached, in order, each with a text such as `after step 1 ('pay')`. */
  readonly points: (Point & { readonly id: string; readonly where: string })[] = [];
  readonly calls = new Map<string, Call>();
  /** The kind of each replay warning of any task, by its text. */
  readonly warnings = new Map<string, string>();
  /** Whether a worker has held any task. */
  isHeld = false;
  /** The version of the handler with which the task has begun. */
  version = 0;
  hasCrashed = false;
  readonly crashAt: Point | undefined;
  /** Set for a run without suspensions: the ids of the sleeps that end at once. */
  readonly briefSleeps: ReadonlySet<string> | undefined;
  /** The ids of the waits that were the only cause of a suspension. */
  readonly loneWaits = new Set<string>();
  /** See `TaskRun.changedResults`. */
  readonly resultChanges = new Set<string>();

  constructor(crashAt?: Point, briefSleeps?: ReadonlySet<string>) {
    this.briefSleeps = briefSleeps;
    this.crashAt = crashAt;
  }

  pointsOf(kind: Point['kind']): Timeline['points'] {
    return this.points.filter((point) => point.kind === kind);
  }

  /** Undefined if the task has not reached the point. */
  where({ kind, number }: Point): string | undefined {
    return this.pointsOf(kind)[number - 1]?.where;
  }

  called(call: Omit<Call, 'isOld'>): void {
    if (!this.calls.has(call.id)) this.calls.set(call.id, { ...call, isOld: !this.hasCrashed });
  }

  reached(kind: Point['kind'], id: string, name: string): void {
    const earlier = this.pointsOf(kind);
    if (earlier.some((point) => point.id === id)) return;
    const number = earlier.length + 1;
    const where = `${kind === 'wait' ? 'at' : 'after'} ${kind} ${number} (${name})`;
    this.points.push({ kind, number, id, where });
  }

  /** Returns true once, when the task has reached the point of the crash. */
  takeCrash(): boolean {
    if (this.hasCrashed || !this.crashAt) return false;
    return (this.hasCrashed = this.where(this.crashAt) !== undefined);
  }
}
