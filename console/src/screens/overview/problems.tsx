import { ServerCrash } from 'lucide-react';
import type { ReactNode } from 'react';
import { administers, useCaller } from '../../api/caller.ts';
import type { Overview } from '../../api/types.ts';
import type { Tone } from '../../components/badge.tsx';
import { href } from '../../route.ts';

type Kind = Overview['problems'][number]['kind'];

/** A problem of the brokers, with the brokers or the pools that have it. */
export interface Problem {
  readonly tone: Tone;
  readonly summary: string;
  readonly names: readonly string[];
}

const KINDS: Readonly<Record<Kind, readonly [Tone, string]>> = {
  cutOff: ['danger', 'NATS is unreachable or has no quorum, so tasks are refused'],
  stalled: ['danger', 'The log does not respond, so tasks wait and new ones are refused'],
  drained: ['danger', 'All brokers of a pool are drained, so its tasks don’t run'],
  ownerless: ['danger', 'Some shards have no broker, so their tasks wait'],
  logFull: ['danger', 'The log is full, so new tasks are refused'],
  memoryFull: ['danger', 'The memory is full, so new tasks are refused'],
  dataLost: ['danger', 'The log has lost acknowledged data: run agenthub cluster for the next step'],
  natsDegraded: ['warning', 'A NATS server is cut off or slow, as seen by these brokers'],
  lost: ['warning', 'Brokers were lost in the last hour'],
};

/** The problems of the brokers, and the reasons why the overview is incomplete. */
export function problemsOf({ problems, missingPools, missingBrokers }: Overview): Problem[] {
  const missing: Problem[] = [
    { tone: 'danger', summary: 'Pools have no live broker', names: missingPools },
    { tone: 'danger', summary: 'Brokers do not answer', names: missingBrokers },
  ];
  return [
    ...problems.map(({ kind, brokers }) => ({
      tone: KINDS[kind][0],
      summary: KINDS[kind][1],
      names: brokers,
    })),
    ...missing.filter(({ names }) => names.length > 0),
  ];
}

/** A problem in the list of what needs attention. */
export function ProblemItem({ tone, summary, names }: Problem): ReactNode {
  const mayInspect = administers(useCaller(), 'describeCluster', 'listShards');
  return (
    <li data-tone={tone}>
      <ServerCrash size={32} />
      <div>
        <strong>{summary}</strong>
        <ul>
          {names.length > 0 && <li className="muted">{names.join(', ')}</li>}
          {mayInspect && (
            <li>
              <a href={href('cluster')}>Show the cluster</a>
            </li>
          )}
        </ul>
      </div>
    </li>
  );
}
