import type { NextConfig } from 'next';

// Next.js would otherwise write an AGENTS.md, and look for upgrades.
export default { agentRules: false, experimental: { agentUpgrade: false } } satisfies NextConfig;
