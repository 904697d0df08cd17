// What a user may do, as the server decides it. It only hides what would be refused.

function includes(patterns, key) {
  return patterns.some((pattern) => (pattern.endsWith("*") ? key.startsWith(pattern.slice(0, -1)) : key === pattern));
}

export function mayRead(login, key) {
  return !login.is_enabled || login.is_administrator || includes(login.read, key);
}

/** Without a login, nobody changes anything on this page. */
export function mayWrite(login, key) {
  return login.is_enabled && login.user !== "" && (login.is_administrator || includes(login.write, key));
}
