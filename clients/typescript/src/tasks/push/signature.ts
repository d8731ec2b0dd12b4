// Verifies signatures as Standard Webhooks specifies them (https://www.standardwebhooks.com), with Web Crypto.

/** How far the timestamp of a request may be from the clock, in seconds. */
const tolerance = 300;

/** The shortest secret that `willow item work` accepts. */
const minSecretBytes = 16;

export class Verifier {
  private readonly secrets: ArrayBuffer[];

  /** A text can have several secrets, such as the lines of the secret file. */
  constructor(secrets: string | readonly (string | undefined)[] | undefined) {
    this.secrets = ([secrets].flat().join(" ").match(/\S+/g) ?? []).map(decodeSecret);
    if (!this.secrets.length)
      throw new TypeError(
        "the handler has no secret; give the lines of --secret-file as secrets, or unsigned: true if something else authenticates requests",
      );
  }

  /** Returns why a request is rejected, as far as its headers show that. */
  checkHeaders(headers: Headers): string | undefined {
    const missing = ["webhook-id", "webhook-timestamp", "webhook-signature"].find((name) => !headers.get(name));
    if (missing) return `the request has no header ${missing}; give \`willow item work\` the option --secret-file`;
    if (Math.abs(Date.now() / 1000 - Number(headers.get("webhook-timestamp"))) <= tolerance) return undefined;
    return "the timestamp of the request is not within 5 minutes of the receiver's time; check both clocks";
  }

  /** Returns whether one of the secrets has signed the request. */
  async verify(headers: Headers, body: Blob): Promise<boolean> {
    const content = await new Blob([`${headers.get("webhook-id")}.${headers.get("webhook-timestamp")}.`, body]).arrayBuffer();
    const given = headers.get("webhook-signature")!.split(" ");
    // `subtle.verify` would hash the body again for each signature that a sender cares to list.
    for (const secret of this.secrets) {
      const key = await crypto.subtle.importKey("raw", secret, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
      const digest = new Uint8Array(await crypto.subtle.sign("HMAC", key, content));
      const expected = `v1,${btoa(String.fromCharCode(...digest))}`;
      if (given.some((signature) => equalsInConstantTime(signature, expected))) return true;
    }
    return false;
  }
}

function decodeSecret(secret: string, index: number): ArrayBuffer {
  try {
    const bytes = Uint8Array.from(atob(secret.replace(/^whsec_/, "")), (byte) => byte.charCodeAt(0));
    if (bytes.length >= minSecretBytes) return bytes.buffer;
  } catch {
    // It is not base64.
  }
  throw new TypeError(`secret ${index + 1} of the handler is not valid; write whsec_ and at least ${minSecretBytes} bytes in base64`);
}

function equalsInConstantTime(given: string, expected: string): boolean {
  let difference = given.length ^ expected.length;
  for (let at = 0; at < expected.length; at++) difference |= given.charCodeAt(at) ^ expected.charCodeAt(at);
  return difference === 0;
}
