import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { Broker } from '../../api/types.ts';
import { Badge } from '../../components/badge.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Notice } from '../../components/notice.tsx';
import { Facts, Panel } from '../../components/page.tsx';
import { duration, number, plural } from '../../format.ts';

/** Each broker's connection to NATS, the servers with a problem, and the health of the streams. */
export function Nats({ brokers }: { readonly brokers: readonly Broker[] }): ReactNode {
  const problems = brokers.flatMap(({ natsProblems = [] }) =>
    natsProblems.map(({ server, problem }) => `The server ${server} is ${problem}.`),
  );
  const query = usePolled('/v1/nats', {});
  return (
    <Panel title="NATS">
      {problems.length > 0 && <Notice tone="warning">{[...new Set(problems)].join(' ')}</Notice>}
      <Loaded query={query}>
        {({ connections, streams }) => (
          <>
            <ul className="stack">
              {connections.map(({ broker, responding, connected, server, version, rttMs, reconnects }) => (
                <li key={broker}>
                  <div className="actions spread">
                    <strong>{broker}</strong>
                    {responding ? (
                      <Badge tone={connected ? 'success' : 'danger'}>
                        {connected ? 'connected' : 'disconnected'}
                      </Badge>
                    ) : (
                      <Badge tone="warning">unknown</Badge>
                    )}
                  </div>
                  <small>
                    {[
                      server,
                      version,
                      rttMs !== undefined && `round trip ${duration(rttMs)}`,
                      responding && plural(reconnects, 'reconnect'),
                    ]
                      .filter(Boolean)
                      .join(' · ')}
                  </small>
                </li>
              ))}
            </ul>
            {streams ? (
              <Facts
                facts={{
                  Streams: number(streams.total),
                  Replicas: number(streams.replicas),
                  'Without a leader': number(streams.withoutLeader),
                  'With lagging replicas': number(streams.withLaggingReplicas),
                }}
              />
            ) : (
              <p className="muted">The state of the streams is unknown, because JetStream does not answer.</p>
            )}
          </>
        )}
      </Loaded>
    </Panel>
  );
}
