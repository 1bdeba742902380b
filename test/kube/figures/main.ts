/** Measures the figures of docs/kubernetes.md: `make kube-figures`, optionally with ONLY=operator or ONLY=brokers. */
import { brokers } from './brokers.ts';
import { operatorCost } from './operator-cost.ts';

const ALL: Readonly<Record<string, () => Promise<string[]>>> = {
  brokers,
  operator: operatorCost,
};

const names = process.env['ONLY']?.split(',') ?? Object.keys(ALL);
for (const name of names) {
  const rows = await ALL[name]?.();
  console.log(
    ['', name, '', ...(rows ?? [`there is no ${name}: choose of ${Object.keys(ALL).join()}`])].join('\n'),
  );
}
