/** The shop's simulated order database. Every number is an order, and always the same one. */
import { z } from 'zod';
import type { Carrier } from './carriers.ts';
import { CARRIERS } from './carriers.ts';

/** The schema of an order number. */
export const orderNumber = z.int().min(1).max(999_999).describe('Any number, such as 48213');

/** An order of one item. */
export interface Order {
  readonly number: number;
  readonly item: string;
  /** In euros. */
  readonly price: number;
  readonly carrier: Carrier;
  readonly trackingNumber: string;
}

const CATALOG = [
  { item: 'espresso machine', price: 349 },
  { item: 'desk lamp', price: 59 },
  { item: 'wool blanket', price: 89 },
  { item: 'rain jacket', price: 139 },
  { item: 'cast iron pan', price: 45 },
  { item: 'travel backpack', price: 95 },
  { item: 'coffee grinder', price: 74 },
  { item: 'bookshelf speaker', price: 219 },
  { item: 'water bottle', price: 24 },
  { item: 'yoga mat', price: 38 },
];

/** The order with this number. */
export function findOrder(number: number): Order {
  return {
    number,
    ...CATALOG[number % CATALOG.length]!,
    carrier: CARRIERS[number % CARRIERS.length]!,
    trackingNumber: `PX${10_000_000 + ((number * 7919) % 90_000_000)}`,
  };
}
