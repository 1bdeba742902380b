import type { RequestedRule } from '../../../core/placement/rules.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { numberColumn } from '../../output/output.ts';
import { placementView } from '../../output/placement.ts';

/** `agenthub placement get` */
export function addPlacementGet(placement: Command, cli: Cli): void {
  const command = placement
    .command('get')
    .description('Show the pools and the placement rules. The first rule that matches a mailbox applies')
    .examples(
      ['agenthub placement get', 'pools and rules'],
      ['agenthub placement get -o json > rules.json', 'to edit them for `agenthub placement set`'],
    )
    .action(async () => {
      using broker = cli.caller(command);
      const current = (await broker.call(Admin.method.getPlacement, {})).placement!;
      const view = placementView(current);
      const output = cli.output(command);
      if (output.json) return output.document(view);
      const { pools, rules, defaultPool, version } = view;
      output.list(
        pools,
        [
          { head: 'POOL', value: ({ name }) => name },
          numberColumn('BROKERS', ({ brokers }) => brokers),
          numberColumn('SHARDS', ({ shards }) => shards),
          numberColumn('FIRST SHARD', ({ firstShard }) => firstShard),
        ],
        'No pools.',
      );
      output.line('');
      const all = [
        ...rules.map((rule, at) => ({ at: `${at + 1}`, ...described(rule), pool: rule.pool })),
        { at: '', what: 'everything else', spread: '', pool: defaultPool },
      ];
      output.list(
        all,
        [
          { head: 'RULE', value: ({ at }) => at, right: true },
          { head: 'MAILBOXES', value: ({ what }) => what },
          { head: 'SPREAD', value: ({ spread }) => spread, right: true },
          { head: 'POOL', value: ({ pool }) => pool },
        ],
        '',
      );
      output.line('', `Version ${version}.`);
    });
}

function described(rule: RequestedRule): { what: string; spread: string } {
  if ('agents' in rule) return { what: `agents ${rule.agents}`, spread: '' };
  if ('region' in rule) return { what: `agents *@${rule.region}`, spread: '' };
  if ('taskTypes' in rule) return { what: `type:${rule.taskTypes}`, spread: `${rule.spread ?? 1}` };
  const { prefix, first, last } = rule.range;
  return { what: `agents ${prefix}${first} to ${prefix}${last}`, spread: '' };
}
