// Divides a rectangle into tiles that are as square as possible.

/** @typedef {{ x: number, y: number, width: number, height: number }} Tile */

/**
 * @param {number[]} sizes Positive, and largest first.
 * @param {number} width
 * @param {number} height
 * @returns {Tile[]} One for each size.
 */
export function layout(sizes, width, height) {
  const sum = (/** @type {number[]} */ list) => list.reduce((total, item) => total + item, 0);
  const scale = (width * height) / sum(sizes);
  const areas = sizes.map((size) => size * scale);
  /** @type {Tile[]} */
  const tiles = [];
  let [x, y] = [0, 0];
  while (areas.length) {
    const isColumn = width - x >= height - y;
    const side = isColumn ? height - y : width - x;
    const worstRatio = (/** @type {number} */ count) => {
      const square = (sum(areas.slice(0, count)) / side) ** 2;
      return Math.max(...areas.slice(0, count).map((area) => Math.max(area / square, square / area)));
    };
    let count = 1;
    while (count < areas.length && worstRatio(count + 1) <= worstRatio(count)) count++;
    const strip = areas.splice(0, count);
    const depth = sum(strip) / side;
    let offset = 0;
    for (const length of strip.map((area) => area / depth)) {
      tiles.push(isColumn ? { x, y: y + offset, width: depth, height: length } : { x: x + offset, y, width: length, height: depth });
      offset += length;
    }
    if (isColumn) x += depth;
    else y += depth;
  }
  return tiles;
}
