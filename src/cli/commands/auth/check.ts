import { Argument, Option } from 'commander';
import { readText } from '../../../config/read-text.ts';
import { readPolicy } from '../../../auth/policy-file.ts';
import { DEFAULT_NAMESPACE } from '../../../core/namespace.ts';
import { checkMailbox } from '../../../core/mailbox-name.ts';
import type { Grant } from '../../../auth/policy/policy.ts';
import { GRANTS } from '../../../auth/policy/policy.ts';
import type { Principal, Source } from '../../../auth/policy/principal.ts';
import type { Action } from '../../../auth/policy/permissions.ts';
import { Permissions } from '../../../auth/policy/permissions.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { BadOutcome } from '../../failure.ts';
import { collectValues, invalidFlag, withChoices } from '../../options.ts';

interface Flags {
  readonly as: string;
  readonly group: readonly string[];
  readonly policy?: string;
  readonly type: string;
  readonly requester: string;
}

const SOURCES: readonly Source[] = ['token', 'jwt', 'serviceaccount', 'cert', 'loopback', 'anonymous'];

/** `agenthub auth check` */
export function addAuthCheck(auth: Command, cli: Cli): void {
  const command = auth
    .command('check')
    .description('Check whether a policy allows an action, and show the deciding rule. Needs no broker')
    .addArgument(withChoices(new Argument('<act>', 'the action'), GRANTS))
    .argument('<object>', 'an agent (be), a mailbox (publish, work, read, manage) or an admin verb (admin)')
    .requiredOption('--as <principal>', 'the principal, such as token:planner or jwt:alice@example.org')
    .addOption(
      new Option('--group <name>', 'a group of the principal; can be repeated')
        .argParser(collectValues)
        .default([]),
    )
    .option('--policy <file>', 'policy to test (default: auth.policyFile)')
    .option('--type <type>', 'type of the published task', '')
    .option('--requester <agent>', 'requester of the published task', '')
    .examples(
      ['agenthub auth check --as token:planner publish worker-1', 'may the planner send tasks to worker-1?'],
      [
        'agenthub auth check --policy new.yaml --as loopback admin drain',
        'test a policy before deploying it',
      ],
    )
    .action((verb: Grant, resource: string, flags: Flags) => {
      const path = flags.policy ?? cli.load(command, {}, ['auth.policyFile']).config.auth.policyFile;
      const policy = path === undefined ? undefined : readPolicy(readText(path, `the policy ${path}`), path);
      if (verb !== 'admin') checkMailbox(resource, 'object');
      const action: Action =
        verb === 'publish'
          ? { verb, resource, type: flags.type, requester: flags.requester }
          : { verb, resource };
      const { allowed, rule, why } = Permissions.of(principalOf(flags), policy).decide(action);
      const decision = { allowed, rule, why };
      cli.output(command).item(decision, { allowed: allowed ? 'yes' : 'no', why });
      if (!allowed) throw new BadOutcome('');
    });
}

function principalOf({ as: name, group: groups }: Flags): Principal {
  const source = SOURCES.find((one) => name === one || name.startsWith(`${one}:`));
  if (source !== undefined)
    return { name, source, namespace: DEFAULT_NAMESPACE, groups, role: 'agent', expiresAt: Infinity };
  throw invalidFlag('--as', `must begin with one of ${SOURCES.join(', ')}, as in token:planner`);
}
