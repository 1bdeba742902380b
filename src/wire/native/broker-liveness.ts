/** The response header in which `ReadEvents`, `ReadEventStreams` and `DownloadPayload` name the broker that serves the call. */
export const BROKER_HEADER = 'agenthub-broker';

/** With a broker's id appended, the service whose gRPC health says whether the cluster counts that broker as live. */
export const BROKER_HEALTH_PREFIX = 'agenthub.broker/';
