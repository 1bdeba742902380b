import { Option } from 'commander';
import { sleep } from '../../../std/clock.ts';
import { HubError } from '../../../std/errors.ts';
import { shortDuration } from '../../../std/duration.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { BadOutcome } from '../../failure.ts';
import { count } from '../../output/format.ts';
import { durationOption } from '../../options.ts';

interface Flags {
  readonly status?: boolean;
  readonly cancel?: boolean;
  readonly wait?: number;
}

/** Interval at which the drain status is polled, in milliseconds. */
const POLL_MS = 250;

/** `agenthub cluster drain` */
export function addClusterDrain(cluster: Command, cli: Cli): void {
  const command = cluster
    .command('drain')
    .description('Drain a broker: it accepts nothing new, and its shards and sessions move to other brokers')
    .option('--status', 'only show the progress')
    .addOption(new Option('--cancel', 'stop draining, and serve again').conflicts('status'))
    .addOption(
      durationOption('--wait', 'wait for the drain to finish; fail if it takes longer').conflicts([
        'status',
        'cancel',
      ]),
    )
    .examples(
      ['agenthub cluster drain --broker broker-2:50051', 'drain broker-2'],
      ['agenthub cluster drain --wait 1m', 'drain, and wait until it is done'],
      ['agenthub cluster drain --status', 'show the progress'],
      ['agenthub cluster drain --cancel', 'serve again'],
    )
    .action(async ({ status = false, cancel = false, wait: waitMs = 0 }: Flags) => {
      cli.singleAddress(command, 'cluster drain');
      using broker = cli.caller(command);
      let response = await broker.call(Admin.method.drain, { status, cancel });
      for (const until = cli.clock.now() + waitMs; !response.finished && cli.clock.now() < until;) {
        await sleep(cli.clock, POLL_MS);
        response = await broker.call(Admin.method.drain, { status: true });
      }
      const { draining, shardsLeft, sessionsLeft, leasesLeft } = response;
      const tasksLeft = Number(response.tasksLeft);
      const finished = response.finished && tasksLeft === 0;
      const state = finished ? 'drained' : draining ? 'draining' : 'serving';
      cli.output(command).item(
        { state, draining, finished, shardsLeft, sessionsLeft, leasesLeft, tasksLeft },
        {
          state,
          'shards left': shardsLeft,
          'sessions left': sessionsLeft,
          'leases left': leasesLeft,
          'tasks left': `${count(tasksLeft)}${response.finished && !finished ? ', and there is no other broker to take them over' : ''}`,
        },
      );
      if (waitMs === 0 || finished) return;
      if (response.finished) {
        throw new BadOutcome(
          `there is no other broker to take over the tasks that are left (${count(tasksLeft)}); they resume when this broker starts ` +
            'again, unless they are in memory only',
        );
      }
      throw new HubError(
        'deadline',
        `not drained within ${shortDuration(waitMs)}; the drain continues, and agenthub cluster drain --status shows the progress`,
      );
    });
}
