/**
 * Rows of CSV that a spreadsheet shows, and never runs. The rules are those of `src/verifier/sheet.rs`.
 *
 * @module
 */

/** Tells a spreadsheet that the file is UTF-8. */
export const BYTE_ORDER_MARK = '\ufeff';

const FORMULA = /^(?!-[\d.]*$)[\p{White_Space}\p{Cc}]*[-=+@＝＋－＠]/u;

/**
 * A row with its line break. A cell that could be taken for a formula gets an apostrophe before it.
 *
 * @param {string[]} cells
 */
export const csvRow = (cells) => `${cells.map((cell) => `"${FORMULA.test(cell) ? "'" : ''}${cell.replaceAll('"', '""')}"`).join(',')}\n`;
