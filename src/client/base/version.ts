/** The version in package.json, which a bundle does not contain. */
export const SDK_VERSION: string = '0.9.0';
