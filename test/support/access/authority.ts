import type { KeyObject } from 'node:crypto';
import { createPrivateKey, generateKeyPairSync, hash, randomBytes, sign, X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AsnConvert, OctetString } from '@peculiar/asn1-schema';
import * as x509 from '@peculiar/asn1-x509';

const DAY_MS = 86_400_000;
const COMMON_NAME = '2.5.4.3';
const ECDSA_WITH_SHA256 = new x509.AlgorithmIdentifier({ algorithm: '1.2.840.10045.4.3.2' });
const NAME_FIELDS: Record<string, string> = {
  DNS: 'dNSName',
  IP: 'iPAddress',
  URI: 'uniformResourceIdentifier',
};
const PKCS8 = { type: 'pkcs8', format: 'pem' } as const;

/** A certificate and its private key, in PEM. */
export interface Pair {
  readonly cert: string;
  readonly key: string;
}

/** A test certificate authority. */
export class Authority {
  /** The authority's own certificate, in PEM. */
  readonly cert: string;
  private readonly name: string;
  private readonly keys = newKeys();

  constructor(name = 'test authority') {
    this.name = name;
    this.cert = this.certify(name, this.keys.publicKey, 30, [
      extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: true }), { critical: true }),
      extension(x509.id_ce_keyUsage, new x509.KeyUsage(x509.KeyUsageFlags.keyCertSign), { critical: true }),
    ]);
  }

  /**
   * Issues a certificate for `name` and 127.0.0.1, or for other alternative names. With negative `days` it has expired.
   */
  issue(name = 'localhost', { days = 30, names = `DNS:${name},IP:127.0.0.1` } = {}): Pair {
    const { publicKey, privateKey } = newKeys();
    const alternatives = new x509.SubjectAlternativeName(names.split(',').map(alternativeName));
    const cert = this.certify(name, publicKey, days, [extension(x509.id_ce_subjectAltName, alternatives)]);
    return { cert, key: privateKey.export(PKCS8) };
  }

  /** The same key, encrypted with a passphrase. */
  locked({ key }: Pair): string {
    return createPrivateKey(key).export({ ...PKCS8, cipher: 'aes-256-cbc', passphrase: 'secret' });
  }

  private certify(subject: string, key: KeyObject, days: number, extensions: x509.Extension[]): string {
    const keyIdentifier = new x509.KeyIdentifier(keyId(this.keys.publicKey));
    const tbsCertificate = new x509.TBSCertificate({
      version: x509.Version.v3,
      // The first byte makes the number positive.
      serialNumber: Uint8Array.of(1, ...randomBytes(15)).buffer,
      signature: ECDSA_WITH_SHA256,
      issuer: commonName(this.name),
      validity: new x509.Validity({ notBefore: new Date(), notAfter: new Date(Date.now() + days * DAY_MS) }),
      subject: commonName(subject),
      subjectPublicKeyInfo: AsnConvert.parse(encoded(key), x509.SubjectPublicKeyInfo),
      extensions: new x509.Extensions([
        ...extensions,
        extension(x509.id_ce_subjectKeyIdentifier, new x509.SubjectKeyIdentifier(keyId(key))),
        extension(x509.id_ce_authorityKeyIdentifier, new x509.AuthorityKeyIdentifier({ keyIdentifier })),
      ]),
    });
    const signature = sign('sha256', Buffer.from(AsnConvert.serialize(tbsCertificate)), this.keys.privateKey);
    const certificate = new x509.Certificate({
      tbsCertificate,
      signatureAlgorithm: ECDSA_WITH_SHA256,
      signatureValue: Uint8Array.from(signature).buffer,
    });
    return new X509Certificate(Buffer.from(AsnConvert.serialize(certificate))).toString();
  }
}

const newKeys = () => generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
const encoded = (key: KeyObject): Buffer => key.export({ type: 'spki', format: 'der' });
const keyId = (key: KeyObject): Buffer => hash('sha1', encoded(key), 'buffer');

function extension(extnID: string, value: object, { critical = false } = {}): x509.Extension {
  return new x509.Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) });
}

function commonName(utf8String: string): x509.Name {
  const value = new x509.AttributeValue({ utf8String });
  return new x509.Name([
    new x509.RelativeDistinguishedName([new x509.AttributeTypeAndValue({ type: COMMON_NAME, value })]),
  ]);
}

/** Parses a name such as `DNS:localhost`. */
function alternativeName(text: string): x509.GeneralName {
  const [type = '', ...value] = text.split(':');
  return new x509.GeneralName({ [NAME_FIELDS[type]!]: value.join(':') });
}

/** A Secret as the kubelet mounts it: the files are symlinks into a directory symlink, which is swapped atomically. */
export class MountedSecret {
  readonly certFile: string;
  readonly keyFile: string;
  readonly clientCaFile: string;
  private readonly dir = mkdtempSync(join(tmpdir(), 'agenthub-secret-'));
  private version = 0;

  constructor(pair: Pair, clientCa = '') {
    const path = (name: string): string => join(this.dir, name);
    [this.certFile, this.keyFile, this.clientCaFile] = [path('tls.crt'), path('tls.key'), path('ca.crt')];
    this.write(pair, clientCa);
    for (const name of ['tls.crt', 'tls.key', 'ca.crt']) symlinkSync(join('..data', name), path(name));
  }

  /** Replaces all files at once. */
  write({ cert, key }: Pair, clientCa = ''): void {
    const folder = `..version-${this.version++}`;
    mkdirSync(join(this.dir, folder));
    const files = { 'tls.crt': cert, 'tls.key': key, 'ca.crt': clientCa };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(this.dir, folder, name), text);
    symlinkSync(folder, join(this.dir, '..data_tmp'));
    renameSync(join(this.dir, '..data_tmp'), join(this.dir, '..data'));
  }

  remove(): void {
    rmSync(this.dir, { recursive: true, force: true });
  }
}
