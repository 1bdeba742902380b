import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import { Loaded } from '../../components/loaded.tsx';
import { Facts, Page, Panel } from '../../components/page.tsx';
import { number } from '../../format.ts';
import { Brokers, LostBrokers } from './brokers.tsx';
import { Nats } from './nats.tsx';
import { Moves, ShardMap } from './shards.tsx';
import './cluster.css';

/** The brokers, their shards, and NATS. */
export function ClusterScreen(): ReactNode {
  const cluster = usePolled('/v1/cluster', {});
  const shards = usePolled('/v1/shards', {});
  return (
    <Page title="Cluster" description="The brokers, and the shards that each one serves.">
      <Loaded query={cluster}>
        {({ brokers, lostBrokers, broker, log, durability, shards: count }) => (
          <>
            <div className="panel">
              <Facts
                facts={{
                  Brokers: number(brokers.length),
                  Shards: number(count),
                  Log: log,
                  Durability: durability,
                  'Connected to': broker,
                }}
              />
            </div>
            <Brokers brokers={brokers} answering={broker} shards={shards.data?.shards ?? []} />
            {lostBrokers && <LostBrokers brokers={lostBrokers} />}
            <Panel
              title="Shard map"
              description="A mailbox belongs to one shard, and a shard to one broker. The counts include schedules, results and dead letters."
            >
              <Loaded query={shards}>{({ shards }) => <ShardMap shards={shards} />}</Loaded>
            </Panel>
            {log === 'jetstream' && (
              <div className="columns">
                <Moves shards={shards.data?.shards ?? []} />
                <Nats brokers={brokers} />
              </div>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}
