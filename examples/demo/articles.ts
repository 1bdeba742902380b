/** An article of the shop's help center. */
export interface Article {
  readonly title: string;
  readonly text: string;
}

const ARTICLES: readonly (Article & { readonly keywords: RegExp })[] = [
  {
    title: 'Delivery times',
    keywords: /\b(where|arrive\b|deliver|parcel|ship|late|track)/gi,
    text: 'Parcels usually arrive within five working days, and the carrier sends a message on the morning of the delivery.',
  },
  {
    title: 'Refunds',
    keywords: /\b(refund|money|charged|paid)/gi,
    text: 'Refunds go back to the original payment method, and take three to five working days to appear.',
  },
  {
    title: 'Returns and exchanges',
    keywords: /\b(return|exchange|label|back|wrong|colou?r|size)/gi,
    text: 'You can return or exchange any item within 30 days, with the prepaid label on your order page.',
  },
  {
    title: 'Warranty',
    keywords: /\b(warranty|broken|damaged|repair|stopped|defect)/gi,
    text: 'Everything we sell has a two-year warranty, so we repair or replace a faulty item free of charge.',
  },
  {
    title: 'Changing an address',
    keywords: /\b(address|moved?|office|neighbou?r|home)/gi,
    text: 'You can redirect a parcel to another address or a pickup point until the evening before its delivery.',
  },
  {
    title: 'Invoices',
    keywords: /\b(invoice|receipt|vat|company)/gi,
    text: 'Your invoice is on your order page, where you can also add a company name and a VAT number.',
  },
];

/** The articles whose keywords are in the query, best first. */
export function findArticles(query: string): Article[] {
  return ARTICLES.map(({ keywords, ...article }) => ({ article, hits: query.match(keywords)?.length ?? 0 }))
    .filter(({ hits }) => hits > 0)
    .sort((a, b) => b.hits - a.hits)
    .map(({ article }) => article);
}
