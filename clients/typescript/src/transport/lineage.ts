// Remembers the newest restored cluster that has responded, so that older ones refuse this client: see clients/POLICY.md.

import type { Transport } from "./http.js";

/** The length of a cluster id, and of its first part, which all restores of a cluster share. */
const [idLength, familyLength] = [36, 13];

/** Returns a transport that sends the header `Willow-Cluster` of earlier responses back. */
export function withLineage(transport: Transport): Transport {
  let newest = "";
  return async (request, cancellation) => {
    if (newest) request.headers["Willow-Cluster"] = newest;
    const response = await transport(request, cancellation);
    const id = response.cluster;
    if (id?.length === idLength && (id > newest || !newest.startsWith(id.slice(0, familyLength)))) newest = id;
    return response;
  };
}
