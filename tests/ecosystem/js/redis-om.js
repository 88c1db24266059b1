// Redis OM with entities in hashes. Its searches and JSON documents need modules, which plain Redis lacks too.
const { Client, Repository, Schema } = require('redis-om');

module.exports = async ({ port, print }) => {
  const client = await new Client().open(`redis://127.0.0.1:${port}`);
  const types = { title: 'string', year: 'number', sold: 'boolean', tags: 'string[]', at: 'date' };
  const fields = Object.fromEntries(Object.entries(types).map(([name, type]) => [name, { type }]));
  const albums = new Repository(new Schema('album', fields, { dataStructure: 'HASH' }), client);
  await albums.save('a', { title: 'First', year: 1999, sold: true, tags: ['x', 'y'], at: new Date(1e12) });
  const album = await albums.fetch('a');
  print(album);
  await albums.save(Object.assign(album, { year: 2000, tags: null }));
  await albums.save('b', { title: 'Second' });
  print(await albums.fetch('a', 'b'));
  await albums.expire('a', 0);
  await albums.remove('b');
  print(await albums.fetch('a', 'b'));
};
