// The words of the page, in each language. Both dictionaries have the same keys.

import { en } from './words-en.js';
import { zh } from './words-zh.js';
import { OPTIONS, PATTERNS, PROBLEMS, UNTRANSLATED } from './words-server.js';
import { prefer, preference } from './dom.js';

const LANGUAGES = { en, zh };

let language = preference('language', globalThis.document && navigator.language.startsWith('zh') ? 'zh' : 'en');
if (!Object.hasOwn(LANGUAGES, language)) language = 'en';

/** Returns the current language: `en` or `zh`. */
export const current = () => language;

/** Speaks this language until the page is closed. */
export function speak(name) {
  if (Object.hasOwn(LANGUAGES, name)) language = name;
  translate();
}

/** Switches to the other language, and remembers that. */
export function switchLanguage() {
  speak(language === 'en' ? 'zh' : 'en');
  prefer('language', language);
}

/** Returns the words for a key. Some need arguments. */
export function t(key, ...values) {
  const words = LANGUAGES[language][key] ?? en[key] ?? key;
  return typeof words === 'function' ? words(...values) : words;
}

/** Translates a sentence of the server. Unknown sentences stay as they are. */
export function say(sentence) {
  if (language === 'en' || !sentence) return sentence ?? '';
  for (const [pattern, words] of PATTERNS) {
    const found = pattern.exec(sentence);
    if (!found) continue;
    const { text, why } = found.groups ?? {};
    return words(...found.slice(1).map((part) => (part === text ? part : part && (part === why ? sayReason : say)(part))));
  }
  return sentence;
}

/** Translates a reason that the server gives. An unknown one gives way to a note that it exists only in English. */
export function sayReason(reason) {
  const words = say(reason);
  return language === 'zh' && /[a-z]{2} [a-z]/i.test(words.replace(/`[^`]*`/g, '')) ? UNTRANSLATED : words;
}

/** Describes a problem of a node's health. A simulated one has no detail, and is left out. */
export const sayProblem = ({ kind, detail }) => detail && (language === 'zh' ? PROBLEMS[kind] ?? PROBLEMS.unknown : detail);

/** Translates the description of an option of the lab. */
export const sayOption = (name, help) => (language === 'zh' && OPTIONS[name]) || help;

/** Sets the words of the document's fixed parts. */
export function translate() {
  document.documentElement.lang = language === 'zh' ? 'zh-Hans' : 'en';
  for (const element of document.querySelectorAll('[data-t]')) element.textContent = t(element.dataset.t);
  for (const element of document.querySelectorAll('[data-label]')) {
    element.setAttribute('aria-label', t(element.dataset.label));
    if (element.title) element.title = t(element.dataset.label);
  }
}
