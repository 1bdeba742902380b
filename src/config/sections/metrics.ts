import { mailboxGlobs } from '../globs.ts';
import { count, flag } from '../kinds.ts';
import { key, section } from './builders.ts';

/** The configuration keys `metrics.*`. */
export function metricsSection() {
  return section('Prometheus metrics at `/metrics`.', {
    taskTypes: key(
      count(1, 10_000),
      '200',
      'Maximum number of task types with their own label value. Further types count as `other`.',
    ),
    namespaces: key(
      count(1, 1000),
      '100',
      'Maximum number of namespaces with their own label value. Further namespaces count as `other`.',
    ),
    mailboxes: key(
      mailboxGlobs,
      'type:*',
      'Globs of the mailboxes that have metrics of their demand, backlog, cost and steps, in any namespace. Everyone who may read the metrics sees their names.',
    ),
    maxMailboxes: key(
      count(1, 10_000),
      '200',
      'Maximum number of mailboxes with their own label value. Those with the lowest demand count as `other`; for cost, those that report it last.',
    ),
    stepNames: key(
      count(0, 10_000),
      '300',
      'Maximum number of step names with their own label value, in all mailboxes together. Further steps count as `other`. With 0, the metrics have no step names.',
    ),
    public: key(flag, 'false', 'Whether `/metrics` and `/capacity` are served without a token.'),
  });
}
