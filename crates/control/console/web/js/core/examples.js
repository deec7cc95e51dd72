// Programs that connect to an instance and send PING. tests/console/examples.test.mjs runs them.
import { joinAddress } from "./address.js";

/** The environment variable with the password. No example contains a password. */
export const PASSWORD = "REDIS_PASSWORD";
/** The name under which the console offers the cluster's CA. */
export const CA_FILE = "pollux-ca.pem";

/**
 * @typedef {object} Connection
 * @property {string} host
 * @property {number} port
 * @property {boolean} tls
 * @property {boolean} hasCaFile with TLS: trust `CA_FILE` instead of the system's CAs
 * @property {string} user empty: the default user, without a password
 */

/** A string literal of Python, JavaScript, Go and Java. */
const double = (/** @type {string} */ text) => JSON.stringify(text);
/** A string literal of Ruby and PHP, whose double quotes would interpolate. */
const single = (/** @type {string} */ text) => `'${text.replace(/['\\]/g, "\\$&")}'`;
const shell = (/** @type {string} */ text) => (/^[\w.:@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** `false` and `null` leave a line out. @param {(string | false | null)[]} lines */
const program = (lines) => lines.filter((line) => typeof line === "string").join("\n");

/** @param {Connection} connection */
const cli = ({ host, port, tls, hasCaFile, user }) =>
  [
    user !== "" && `REDISCLI_AUTH="$${PASSWORD}"`,
    `redis-cli -h ${shell(host)} -p ${port}`,
    tls && "--tls",
    hasCaFile && `--cacert ${CA_FILE}`,
    user !== "" && `--user ${shell(user)}`,
    "PING",
  ]
    .filter(Boolean)
    .join(" ");

/** @param {Connection} connection */
const python = ({ host, port, tls, hasCaFile, user }) =>
  program([
    user !== "" && "import os",
    "import redis",
    "",
    "client = redis.Redis(",
    `    host=${double(host)},`,
    `    port=${port},`,
    user !== "" && `    username=${double(user)},`,
    user !== "" && `    password=os.environ["${PASSWORD}"],`,
    tls && "    ssl=True,",
    hasCaFile && `    ssl_ca_certs="${CA_FILE}",`,
    ")",
    "print(client.ping())",
  ]);

/** @param {Connection} connection */
const node = ({ host, port, tls, hasCaFile, user }) =>
  program([
    hasCaFile && 'import { readFileSync } from "node:fs";',
    'import { Redis } from "ioredis";',
    "",
    "const client = new Redis({",
    `  host: ${double(host)},`,
    `  port: ${port},`,
    user !== "" && `  username: ${double(user)},`,
    user !== "" && `  password: process.env.${PASSWORD},`,
    tls && (hasCaFile ? `  tls: { ca: readFileSync("${CA_FILE}") },` : "  tls: {},"),
    "});",
    "console.log(await client.ping());",
    "await client.quit();",
  ]);

const GO_CA = `	ca, err := os.ReadFile("${CA_FILE}")
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
`;

/** @param {Connection} connection */
const go = ({ host, port, tls, hasCaFile, user }) =>
  program([
    "package main",
    "",
    "import (",
    '\t"context"',
    tls && '\t"crypto/tls"',
    hasCaFile && '\t"crypto/x509"',
    '\t"fmt"',
    '\t"log"',
    (hasCaFile || user !== "") && '\t"os"',
    "",
    '\t"github.com/redis/go-redis/v9"',
    ")",
    "",
    "func main() {",
    hasCaFile && GO_CA,
    "\tclient := redis.NewClient(&redis.Options{",
    `\t\tAddr: ${double(joinAddress({ host, port }))},`,
    user !== "" && `\t\tUsername: ${double(user)},`,
    user !== "" && `\t\tPassword: os.Getenv("${PASSWORD}"),`,
    tls && `\t\tTLSConfig: &tls.Config{${hasCaFile ? "RootCAs: roots" : ""}},`,
    "\t})",
    "\tdefer client.Close()",
    "\treply, err := client.Ping(context.Background()).Result()",
    "\tif err != nil {",
    "\t\tlog.Fatal(err)",
    "\t}",
    "\tfmt.Println(reply)",
    "}",
  ]);

/** Jedis reads trusted CAs from a key store, not from PEM. */
const JAVA_CA = `        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        try (var file = new FileInputStream("${CA_FILE}")) {
            for (var ca : CertificateFactory.getInstance("X.509").generateCertificates(file)) {
                store.setCertificateEntry("ca-" + store.size(), ca);
            }
        }
        var bytes = new ByteArrayOutputStream();
        var pin = "public".toCharArray();
        store.store(bytes, pin);
        var tls = SslOptions.builder()
            .truststore(() -> new ByteArrayInputStream(bytes.toByteArray()), pin)
            .build();
`;

/** @param {Connection} connection */
const java = ({ host, port, tls, hasCaFile, user }) =>
  program([
    hasCaFile && "import java.io.*;",
    hasCaFile && "import java.security.KeyStore;",
    hasCaFile && "import java.security.cert.CertificateFactory;",
    "import redis.clients.jedis.*;",
    "",
    "public class Example {",
    "    public static void main(String[] args) throws Exception {",
    hasCaFile && JAVA_CA,
    "        var config = DefaultJedisClientConfig.builder()",
    user !== "" && `            .user(${double(user)})`,
    user !== "" && `            .password(System.getenv("${PASSWORD}"))`,
    tls && `            .sslOptions(${hasCaFile ? "tls" : "SslOptions.defaults()"})`,
    "            .build();",
    `        var builder = RedisClient.builder().hostAndPort(${double(host)}, ${port});`,
    "        try (var client = builder.clientConfig(config).build()) {",
    "            System.out.println(client.ping());",
    "        }",
    "    }",
    "}",
  ]);

/** @param {Connection} connection */
const ruby = ({ host, port, tls, hasCaFile, user }) =>
  program([
    "require 'redis'",
    "",
    "client = Redis.new(",
    `  host: ${single(host)},`,
    `  port: ${port},`,
    user !== "" && `  username: ${single(user)},`,
    user !== "" && `  password: ENV.fetch('${PASSWORD}'),`,
    tls && "  ssl: true,",
    hasCaFile && `  ssl_params: { ca_file: '${CA_FILE}' },`,
    ")",
    "puts client.ping",
  ]);

/** @param {Connection} connection */
const php = ({ host, port, tls, hasCaFile, user }) =>
  program([
    "<?php",
    "$client = new Redis();",
    hasCaFile && `$context = ['stream' => ['cafile' => '${CA_FILE}']];`,
    `$client->connect(${single(tls ? `tls://${host}` : host)}, ${port}${hasCaFile ? ", 0, null, 0, 0, $context" : ""});`,
    user !== "" && `$client->auth([${single(user)}, getenv('${PASSWORD}')]);`,
    "var_dump($client->ping());",
  ]);

/** @type {{ id: string, title: string, library: string, code: (connection: Connection) => string }[]} */
export const EXAMPLES = [
  { id: "cli", title: "redis-cli", library: "", code: cli },
  { id: "python", title: "Python", library: "`pip install redis`", code: python },
  { id: "node", title: "Node.js", library: "`npm install ioredis`", code: node },
  { id: "go", title: "Go", library: "`go get github.com/redis/go-redis/v9`", code: go },
  { id: "java", title: "Java", library: "`redis.clients:jedis`, version 8", code: java },
  { id: "ruby", title: "Ruby", library: "`gem install redis`", code: ruby },
  { id: "php", title: "PHP", library: "`pecl install redis`", code: php },
];
