// How each kind of message looks. Shape and letter say the kind, so that colour isn't needed.

const SHAPES = {
  square: 'M-9,-9H9V9H-9Z',
  circle: 'M-9,0A9,9 0 1 1 9,0A9,9 0 1 1 -9,0Z',
  diamond: 'M0,-12L12,0L0,12L-12,0Z',
  hexagon: 'M-11,0L-5.5,-10H5.5L11,0L5.5,10H-5.5Z',
  triangle: 'M0,-15L14,10H-14Z',
};

/** The kinds: shape, letter, and the key of their name in `words.js`. */
export const KINDS = [
  { kind: 'AppendEntries', shape: 'square', letter: 'E', word: 'entries' },
  { kind: 'Heartbeat', shape: 'circle', letter: 'H', word: 'heartbeat' },
  { kind: 'RequestVote', shape: 'diamond', letter: 'V', word: 'vote' },
  { kind: 'PreVote', shape: 'diamond', letter: 'P', word: 'preVote' },
  { kind: 'InstallSnapshot', shape: 'hexagon', letter: 'S', word: 'snapshot' },
  { kind: 'TimeoutNow', shape: 'triangle', letter: 'T', word: 'timeoutNow' },
  { kind: 'Propose', shape: 'triangle', letter: 'W', word: 'request' },
  { kind: 'ReadIndex', shape: 'circle', letter: 'R', word: 'read' },
];

const other = { kind: '', shape: 'circle', letter: '?', word: 'other' };

/** Returns the look of a message: replies are hollow and say yes or no. */
export function lookOf(message) {
  const isReply = /Reply$|^(Answer|Refusal)$/.test(message.kind);
  const name = { Request: 'Propose', Answer: 'Propose', Refusal: 'Propose' }[message.kind] ?? message.kind.replace(/Reply$/, '');
  const base = KINDS.find(({ kind }) => kind === name) ?? other;
  const refuses = message.kind === 'Refusal'
    || (message.kind !== 'Answer' && /^(refused|rejected|acknowledged entries are lost|needs)/.test(message.text));
  const letter = isReply ? (refuses ? '✗' : '✓') : base.letter;
  return { path: SHAPES[base.shape], letter, isReply, refuses, word: base.word };
}
