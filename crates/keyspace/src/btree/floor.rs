//! The tree as a map of ranges: for items whose key is a lower bound of what they hold.
//!
//! The bound that the tree keeps above a leaf may be lower than the key of the leaf's first item. What lies between the two belongs to
//! that item, and whoever puts it there lowers the item's key.

use super::{BTree, Child, Covering, Item, Node, Seek};

/// To the last item whose key passes a test that holds up to some key, or else to the first item of the leaf.
struct Floor<F>(F);

impl<T: Item, F: FnMut(&T::Key) -> bool> Seek<T> for Floor<F> {
    fn child(&mut self, children: &[Child<T>]) -> usize {
        children[1..].partition_point(|child| (self.0)(&child.low))
    }

    fn slot(&mut self, items: &[T]) -> (usize, bool) {
        items.get(1..).map_or((0, false), |rest| (rest.partition_point(|item| (self.0)(item.key())), true))
    }
}

impl<T: Item> BTree<T> {
    /// The item in whose range `before` begins to fail, and the position of its start; `None` of an empty tree.
    pub(crate) fn floor_by(&self, before: impl FnMut(&T::Key) -> bool) -> Option<(&T, u64)> {
        let (mut node, mut seek, mut position) = (&self.root, Floor(before), 0);
        loop {
            match node {
                Node::Leaf(items) => {
                    let (index, _) = seek.slot(items);
                    return Some((items.get(index)?, position + items[..index].iter().map(Item::weight).sum::<u64>()));
                }
                Node::Inner(children) => {
                    let index = seek.child(children);
                    position += children[..index].iter().map(|child| child.weight).sum::<u64>();
                    node = &children[index].node;
                }
            }
        }
    }

    /// Changes the item that [`BTree::floor_by`] finds; its weight may change.
    pub(crate) fn update_floor<R>(
        &mut self,
        before: impl FnMut(&T::Key) -> bool,
        change: impl FnOnce(&mut T) -> R,
    ) -> Option<R> {
        self.update(Floor(before), |item, _| change(item))
    }

    /// As [`BTree::update_at`]; `change` is also told how far into the item's weight the position is.
    pub(crate) fn update_within<R>(&mut self, position: u64, change: impl FnOnce(&mut T, u64) -> R) -> Option<R> {
        self.update(Covering { left: position }, |item, seek| change(item, seek.left))
    }
}
