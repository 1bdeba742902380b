import type { Report } from '../report.ts';

/** The share of one measurement in the page about steps. */
export type Part = Pick<Report, 'text' | 'results' | 'tables' | 'raw'>;
