import { HubError } from '../../std/errors.ts';
import { MIN_FEATURE_LEVEL } from '../../wire/feature-level.ts';
import type { ServerFrame, Welcome } from '../../wire/gen/agenthub/v1/session_pb.ts';

const MIN_RELEASE = '0.8.0';
/** `service.version` can replace a broker's version with any text, so only the exact names of releases count. */
const EARLIER_RELEASE = /^0\.[1-7]\.0$/;
/** The earlier releases that have {@link MIN_FEATURE_LEVEL} too. */
const EARLIER_AT_MIN_LEVEL = /^0\.[5-7]\.0$/;

/** The error that ends a client, if a frame shows that the broker or its cluster is too old. */
export function brokerRefusal({ welcome, clusterLevel }: ServerFrame): HubError | undefined {
  if (welcome !== undefined && isTooOld(welcome)) {
    const runs = EARLIER_RELEASE.test(welcome.version) ? welcome.version : `feature level ${welcome.level}`;
    return new HubError(
      'precondition',
      `the broker runs ${runs}, and this SDK needs ${MIN_RELEASE} or later; upgrade the brokers first`,
    );
  }
  // 0 means that the frame has no news of the level.
  if (clusterLevel === 0 || clusterLevel >= MIN_FEATURE_LEVEL) return undefined;
  return new HubError(
    'precondition',
    `the cluster runs at feature level ${clusterLevel}, and this SDK needs level ${MIN_FEATURE_LEVEL}; ` +
      `upgrade all brokers to ${MIN_RELEASE} or later, and raise or remove cluster.featureLevel`,
  );
}

function isTooOld({ level, version }: Welcome): boolean {
  return level < MIN_FEATURE_LEVEL || (level === MIN_FEATURE_LEVEL && EARLIER_AT_MIN_LEVEL.test(version));
}
