import { Outages } from '../../../../src/broker/owner/queues/outages.ts';
import { Throttling } from '../../../../src/broker/owner/queues/throttling.ts';
import { CircuitBreaker } from '../../../../src/core/circuit-breaker.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

/** The bugs, by description. */
export const OUTAGE_BUGS: Readonly<Record<string, PlantedBug>> = {
  'an outage uses attempts': {
    plant: () => replace(Outages, 'failed', () => undefined),
    simulation: 'outages',
    hint: 4,
    symptom: /has used an attempt/,
  },
  'new tasks pass no circuit breaker': {
    plant: () => replace(Throttling, 'setBreaker', () => {}),
    simulation: 'outages',
    hint: 11,
    symptom: /has refused \d+ calls/,
  },
  'postponed tasks pass no circuit breaker of their own': {
    plant: () => replace(Outages, 'withholds', () => false),
    simulation: 'outages',
    hint: 11,
    symptom: /has refused \d+ calls|held up by another customer/,
  },
  'a circuit breaker never closes': {
    plant: () => replace(CircuitBreaker, 'wait', () => 60_000),
    simulation: 'outages',
    hint: 4,
    symptom: /have not succeeded after the outage|held up by another customer/,
  },
};
