import js from '@eslint/js';
import globals from 'globals';

const NODE_ONLY = ['src/node.js', 'src/producer/node-host.js', 'src/spool/**', 'eslint.config.js', 'test/**', 'bench/**'];

export default [
  { ignores: ['types/'] },
  js.configs.recommended,
  {
    rules: {
      'consistent-return': 'error',
      eqeqeq: 'error',
      'no-implicit-coercion': 'error',
      'no-unused-expressions': 'error',
      'no-use-before-define': ['error', { functions: false, variables: false, classes: false }],
      'no-var': 'error',
      'object-shorthand': 'error',
      'prefer-const': ['error', { destructuring: 'all' }],
      // The formats forbid them, so that the readers name them.
      'no-control-regex': 'off',
    },
  },
  {
    // What browsers load has what browsers and Node.js share, and nothing else.
    ignores: NODE_ONLY,
    languageOptions: { globals: globals['shared-node-browser'] },
    rules: { 'no-restricted-imports': ['error', { patterns: [{ regex: '^(?!\\.\\.?/)' }] }] },
  },
  { files: ['dashboard/**'], languageOptions: { globals: globals.browser } },
  { files: NODE_ONLY, languageOptions: { globals: globals.node } },
];
