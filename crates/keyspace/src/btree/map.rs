//! The tree as an ordered map: for items that all weigh 1 and whose keys have an order of their own.

use super::{BTree, Back, ByKey, Item, Iter, Node, Seek, own};
use std::borrow::Borrow;

impl<T: Item<Key: Ord>> BTree<T> {
    /// The item with this key.
    #[inline]
    pub(crate) fn lookup<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&T>
    where
        T::Key: Borrow<Q>,
    {
        self.get_by(|other| other.borrow().cmp(key))
    }

    /// The item with this key, to be changed in all but its key.
    #[inline]
    pub(crate) fn lookup_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut T>
    where
        T::Key: Borrow<Q>,
    {
        self.find_mut(ByKey(|other: &T::Key| other.borrow().cmp(key)))
    }

    /// The last item, to be changed in all but its key.
    #[inline]
    pub(crate) fn last_mut(&mut self) -> Option<&mut T> {
        self.find_mut(Back { insert: false })
    }

    #[inline]
    fn find_mut(&mut self, mut seek: impl Seek<T>) -> Option<&mut T> {
        let mut node = &mut self.root;
        loop {
            match node {
                Node::Leaf(items) => {
                    let (index, found) = seek.slot(items);
                    return found.then(|| &mut own(items)[index]);
                }
                Node::Inner(children) => {
                    let index = seek.child(children);
                    node = &mut own(children)[index].node;
                }
            }
        }
    }

    /// Inserts an item, fastest after all others, and returns the one that had its key.
    pub(crate) fn put(&mut self, item: T) -> Option<T> {
        if self.last().is_none_or(|last| last.key() < item.key()) {
            self.push_back(item);
            return None;
        }
        let key = item.key().clone();
        self.insert_by(item, |other| other.cmp(&key))
    }

    /// Removes the item with this key.
    pub(crate) fn take<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<T>
    where
        T::Key: Borrow<Q>,
    {
        self.take_by(|other| other.borrow().cmp(key))
    }

    /// The items with this key or a greater one, in order.
    pub(crate) fn starting_at(&self, key: &T::Key) -> Iter<'_, T> {
        self.iter_from(self.position_by(|other| other < key)).0
    }
}
