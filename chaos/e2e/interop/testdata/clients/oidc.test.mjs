// Runs oidc-provider with its defaults, under which email and groups are only in userinfo.
import Provider from 'oidc-provider';

const [address, redirect] = process.argv.slice(2);
const accounts = {
  pat: { email_verified: 'true', realm: { groups: 'payments' } },
  both: { email_verified: true, realm: { groups: ['payments', 'search'] } },
  unverified: { realm: { groups: ['search'] } },
};
const [host, port] = address.split(':');
new Provider(`http://${address}`, {
  clients: [{ client_id: 'quorate', token_endpoint_auth_method: 'none', redirect_uris: [redirect] }],
  claims: { email: ['email', 'email_verified'], groups: ['realm'] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, ...accounts[sub] }) }),
}).listen(Number(port), host);
