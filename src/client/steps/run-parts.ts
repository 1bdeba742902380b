import type { ReplayWarning } from '../tasks/replay-warning.ts';
import type { RunDependencies, RunHost } from './host.ts';
import type { Journal } from './journal.ts';
import type { Recorder } from './recorder.ts';
import type { Scope } from './scope.ts';

/** What the guards that a `Run` constructs need of it. */
export interface RunParts {
  readonly deps: RunDependencies;
  readonly host: RunHost;
  readonly journal: Journal;
  readonly recorder: Recorder;
  readonly root: Scope;
  readonly isSuspended: boolean;
  readonly isLive: boolean;
  mistake(message: string, isRecorded: boolean, ended?: Scope): boolean;
  hold(warning: ReplayWarning, reason?: string): void;
}
