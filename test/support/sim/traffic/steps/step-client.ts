import type { Job } from '../client.ts';
import { TreeClient } from '../tree-client.ts';
import type { Run } from './step-task.ts';
import type { Holder, WorkerWorkload } from './step-worker.ts';
import { StepWorker } from './step-worker.ts';

/** A client that also works on tasks with steps. If it does not read journals, it must never get one. */
export class StepClient extends TreeClient {
  private readonly workload: WorkerWorkload;
  private runs = 0;

  constructor(workload: WorkerWorkload, ...client: ConstructorParameters<typeof TreeClient>) {
    super(...client);
    this.workload = workload;
  }

  protected override work(lease: string, job: Job): void {
    const { delivered } = job;
    const task = delivered.task && this.workload.tasks.named.get(delivered.name);
    if (!task) return super.work(lease, job);
    const journal = delivered.task.continuation?.journal;
    if (!this.behavior.readsJournals) {
      task.check(!journal, 'has steps, and goes to an old worker');
      return this.decline(lease, job);
    }
    if (task.replayVersion > (this.behavior.replayVersion ?? 1)) {
      task.check(!journal?.header, 'has replay version 2, and goes to an old worker');
      return this.decline(lease, job);
    }
    const name = `${this.name.replace(' ', '')}.s${++this.runs}`;
    const run: Run = {
      name,
      delivered,
      known: journal?.eventCount ?? 0,
      sent: [],
      stored: 0,
      acknowledged: 0,
    };
    task.runs.push(run);
    // The worker checks its lease by itself, so there is nothing to cancel.
    job.timer = { cancel() {} };
    new StepWorker(this.workload, task, run, this.holderOf(lease, job)).start();
  }

  /** Leaves a new task to the workers that can run its steps, until the faults have stopped. */
  private decline(lease: string, job: Job): void {
    const { clock, random, faultsStopped } = this.world;
    if (faultsStopped) return super.work(lease, job);
    job.timer = clock.after(random.float() * 10, () => this.settle(lease, 'released', '', 0));
  }

  private holderOf(lease: string, job: Job): Holder {
    const { waiting } = this.slots;
    return {
      world: this.world,
      behavior: this.behavior,
      session: this.sessionId,
      isAlive: () => this.alive,
      holds: () => this.held.has(lease),
      keep: () => this.keep(lease, job),
      write: (write, answered) => this.write(write, answered),
      publish: (task, answered) => this.publishBatch([task], (_, refusal) => answered(refusal)),
      settle: (verdict, text, more) => this.settle(lease, verdict, text, 0, more),
      setWaiting: (isWaiting) => void waiting[isWaiting ? 'add' : 'delete'](job.delivered),
    };
  }
}
