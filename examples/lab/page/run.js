// The text of a lab run: options, then actions with their time in seconds, such as
// `nodes=3,seed=7;2.5:kill=2;4:write=color,blue`. All times here are in milliseconds.

/** Parses a run. Unknown actions are kept as they are. */
export function parse(text) {
  const parts = text.split(';').filter(Boolean);
  const isAction = (part) => /^\d+\.?\d*:/.test(part);
  return {
    options: parts.filter((part) => !isAction(part)).join(','),
    actions: parts.filter(isAction).map((part) => {
      const colon = part.indexOf(':');
      return { at: Math.round(Number(part.slice(0, colon)) * 1000), what: part.slice(colon + 1) };
    }),
  };
}

/** Returns the text of a run. */
export function format({ options, actions }) {
  return [options, ...actions.map(({ at, what }) => `${at / 1000}:${what}`)].filter(Boolean).join(';');
}

/** Returns a run with these actions at a time. Later actions belong to the path that was left. */
export function branch({ options, actions }, at, what) {
  const kept = actions.filter((action) => action.at <= at);
  return { run: { options, actions: [...kept, ...what.map((one) => ({ at, what: one }))] }, dropped: actions.length - kept.length };
}

/** Returns the text of the actions for a control of the page. `ids` are all nodes. */
export function actionsOf({ do: name, node, from, to, ms, key, value, id }, ids) {
  // Other ASCII characters may have a meaning in a run or in a link.
  const code = (sign) => `~${sign.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`;
  const words = (text) => text.replace(/[^\w\u0080-\uffff-]/g, code);
  switch (name) {
    case 'write': return [`write=${words(key)},${words(value)}`];
    case 'read': return [`read=${words(key)}`];
    case 'drop': return [`drop=${id}`];
    case 'hold': return [`hold=${id},${ms}`];
    case 'cut': case 'heal': case 'delay': {
      if (name === 'heal' && !from && !to) return ['heal'];
      const pairs = ids.flatMap((a) => ids.filter((b) => a !== b && (!from || a === from) && (!to || b === to)).map((b) => [a, b]));
      return pairs.map((pair) => `${name}=${pair}${name === 'delay' ? `,${ms}` : ''}`);
    }
    default: return [node ? `${name}=${node}` : name];
  }
}

/** Returns the faults of links that are in force at a time. */
export function faultsAt({ actions }, at, ids) {
  const links = new Map();
  for (const action of actions) {
    const [, name, rest = ''] = /^(cut|heal|delay)(?:=(.*))?$/.exec(action.what) ?? [];
    if (!name || action.at > at) continue;
    const [a, b, ms] = rest.split(',').filter(Boolean).map(Number);
    for (const from of ids) {
      for (const to of ids.filter((id) => id !== from)) {
        const isMeant = b ? from === a && to === b : !a || from === a || to === a;
        if (!isMeant) continue;
        // A slow link can also be cut.
        const kept = (links.get(`${from},${to}`) ?? []).filter(({ kind }) => kind !== name && name !== 'heal');
        links.set(`${from},${to}`, name === 'heal' ? [] : [...kept, { kind: name, from, to, ms }]);
      }
    }
  }
  return [...links.values()].flat();
}
