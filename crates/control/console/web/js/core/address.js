// The addresses at which clients connect.

/** `host:port`, with brackets around an IPv6 address. @param {{ host: string, port: number }} address */
export const joinAddress = ({ host, port }) => `${host.includes(":") ? `[${host}]` : host}:${port}`;

/** @param {string} address */
export function splitAddress(address) {
  const at = address.lastIndexOf(":");
  return { host: address.slice(0, at).replace(/^\[|\]$/g, ""), port: Number(address.slice(at + 1)) };
}

/** The endpoint, with the TLS port if clients without TLS are refused. @param {Api.InstanceStatus} instance */
export const addressOf = ({ endpoint, tls_port, tls_required }) =>
  tls_required && tls_port ? joinAddress({ host: splitAddress(endpoint).host, port: tls_port }) : endpoint;
