import { z } from 'zod';
import { withRules, seconds, section } from '../schema.ts';

const policies = (fallback: { type: 'Pods' | 'Percent'; value: number; periodSeconds: number }[]) =>
  z
    .array(
      z.object({
        type: z.enum(['Pods', 'Percent']).describe('Whether value is a number of brokers, or a percentage.'),
        value: z.int().min(1).max(10_000).describe('Maximum change per period.'),
        periodSeconds: z.int().min(1).max(1800).describe('Period in seconds.'),
      }),
    )
    .max(8)
    .default(fallback)
    .describe('How much the number of brokers may change within a period.');

const selectPolicy = z
  .enum(['Max', 'Min', 'Disabled'])
  .default('Max')
  .describe(
    'Which policy applies. Max: the one that allows the largest change. Min: the smallest. Disabled: no scaling in this direction.',
  );

/** `spec.autoscaling`. */
export const autoscaling = withRules(
  section(
    {
      mode: z
        .enum(['Auto', 'Recommend', 'Manual'])
        .default('Auto')
        .describe(
          'Auto: the operator sets the number of brokers. Recommend: it only writes its recommendation to the status. Manual: you set replicas, or use `kubectl scale`.',
        ),
      targets: section(
        {
          tasksPerSecond: z
            .int()
            .min(0)
            .max(10_000_000)
            .default(50_000)
            .describe(
              'Tasks per second of the busiest broker. A result that returns to a requester counts as another task. 0: ignored.',
            ),
          agents: z
            .int()
            .min(0)
            .max(10_000_000)
            .default(10_000)
            .describe(
              'Connected agents per broker. Whatever the number, the pool also keeps room for the connections of a failed broker. 0: both are ignored.',
            ),
          cpuPercent: z
            .int()
            .min(0)
            .max(1000)
            .default(70)
            .describe(
              'CPU per broker, in percent of its request, or of one core if it has none. A higher target still adds brokers at 90 % of the CPU limit, or of one core for each process. What every broker uses without load adds none. 0: ignored.',
            ),
          memoryPercent: z
            .int()
            .min(0)
            .max(100)
            .default(80)
            .describe(
              'Memory per broker, in percent of the limit above which it refuses publishes. What every broker uses without load adds no brokers. 0: ignored.',
            ),
        },
        'Desired load of each broker. The target that needs the most brokers decides.',
      ),
      tolerancePercent: z
        .int()
        .min(0)
        .max(50)
        .default(10)
        .describe('Deviation from a target that is tolerated before scaling.'),
      intervalSeconds: seconds(
        5,
        300,
        15,
        'Interval at which the load and the health of the brokers are polled, in every mode.',
      ),
      scaleUp: section(
        {
          stabilizationWindowSeconds: seconds(
            0,
            3600,
            0,
            'The lowest recommendation within this window applies.',
          ),
          selectPolicy,
          policies: policies([
            { type: 'Percent', value: 100, periodSeconds: 15 },
            { type: 'Pods', value: 4, periodSeconds: 15 },
          ]),
        },
        'How fast brokers are added.',
      ),
      scaleDown: section(
        {
          stabilizationWindowSeconds: seconds(
            0,
            3600,
            300,
            'The highest recommendation within this window applies.',
          ),
          selectPolicy,
          policies: policies([{ type: 'Pods', value: 1, periodSeconds: 60 }]),
        },
        'How fast brokers are removed; each is drained first.',
      ),
    },
    'Scales the number of brokers with the load.',
  ),
  {
    rule: "self.mode == 'Manual' || self.targets.tasksPerSecond + self.targets.agents + self.targets.cpuPercent + self.targets.memoryPercent > 0",
    message: 'give at least one target that is not 0, or set mode to Manual',
  },
);
