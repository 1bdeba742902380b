import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { warnOfMissingPrefix } from '../../output/suggestions.ts';

/** `agenthub throttle set` */
export function addThrottleSet(throttle: Command, cli: Cli): void {
  const command = throttle
    .command('set')
    .description('Limit each mailbox that matches. Replaces the limits that were set for the same glob')
    .argument('<mailboxes>', 'a mailbox, or a glob with * and ?')
    .argument(
      '[limits...]',
      "tasks that run at a time (5), or that start per period (60/1m); or their cost ('90000 cost/1m')",
    )
    .examples(
      ['agenthub throttle set type:crawl 60/1m', 'at most 60 starts in any minute'],
      ["agenthub throttle set 'type:gpt-*' 5 1000/1h", 'two limits for each such capability'],
      ["agenthub throttle set type:ocr '5 per key'", '5 at a time for each fairness key'],
      ["agenthub throttle set 'type:gpt-*' '90000 cost/1m shared openai'", 'one limit for all of them'],
      ['agenthub throttle set billing=1', 'as in delivery.throttles'],
    )
    .action(async (target: string, written: string[]) => {
      using broker = cli.caller(command);
      const response = await broker.call(Admin.method.setThrottle, requestOf(target, written));
      const { mailboxes, limits } = response.throttle!;
      cli.output(command).item({ mailboxes, limits }, { mailboxes, limits: limits.join(', ') });
      await warnOfMissingPrefix(cli, broker, mailboxes);
    });
}

function requestOf(target: string, limits: string[]): { mailboxes: string; limits: string[] } {
  const mark = target.lastIndexOf('=');
  if (limits.length > 0 || mark < 0) return { mailboxes: target, limits };
  return { mailboxes: target.slice(0, mark).trim(), limits: [target.slice(mark + 1)] };
}
