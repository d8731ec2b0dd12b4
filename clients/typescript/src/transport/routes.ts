// The parts of the URL of a call.

import { inSpace } from "../common/types.js";

interface Route {
  method: string;
  /** The text around the parameters of the path. */
  segments: string[];
  isInSpace: boolean;
}

const routes = new Map<string, Route>();

/** Parses an operation such as `POST /v1/queues/{queue}/items`, once. */
export function routeOf(operation: string): Route {
  let route = routes.get(operation);
  if (!route) {
    const [method, path] = operation.split(" ") as [string, string];
    route = { method, segments: path.split(/{\w+}/), isInSpace: inSpace.some((part) => path.startsWith(part)) };
    routes.set(operation, route);
  }
  return route;
}

/** Returns the query string with its `?`, or nothing. */
export function searchOf(parameters: Record<string, unknown> = {}): string {
  let search: URLSearchParams | undefined;
  for (const [name, value] of Object.entries(parameters))
    if (value !== undefined) (search ??= new URLSearchParams()).set(name, String(value));
  return search ? `?${search}` : "";
}
