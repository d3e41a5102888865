// Runs an OpenID provider, and balancers that send each request to the next node. The argument is a JSON file, which is read
// again for the claims of each token. Any password is accepted.
const fs = require("node:fs");
const http = require("node:http");
const { Provider } = require("oidc-provider");

const read = () => JSON.parse(fs.readFileSync(process.argv[2]));
const { issuer, key, dashboards, balancers } = read();

for (const [port, nodes] of Object.entries(balancers)) {
  let turn = 0;
  http.createServer((request, response) => {
    const { method, url: path, headers } = request;
    const to = { host: "127.0.0.1", port: nodes[turn++ % nodes.length], method, path, headers, agent: false };
    request.pipe(http.request(to, (answer) => answer.pipe(response.writeHead(answer.statusCode, answer.headers))))
      .on("error", () => response.destroy());
  }).listen(port, "127.0.0.1");
}

new Provider(issuer, {
  clients: [{
    client_id: "queen",
    token_endpoint_auth_method: "none",
    redirect_uris: dashboards,
    grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"],
  }],
  jwks: { keys: [key] },
  claims: { openid: ["sub", "groups"] },
  features: { deviceFlow: { enabled: true }, revocation: { enabled: true } },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: read().groups[sub] }) }),
  issueRefreshToken: () => true,
  ttl: { IdToken: 600 },
}).listen(new URL(issuer).port, "127.0.0.1", () => console.log("listening"));
