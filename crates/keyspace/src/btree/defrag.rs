//! Moves a tree's nodes for defragmentation, one leaf at a time in the order of positions.

use super::{BTree, Covering, Item, Node, Seek};
use crate::defrag::Mover;
use triomphe::Arc;

impl<T: Item> BTree<T> {
    /// Moves the leaf at `position` and the nodes that begin there, and passes the leaf's items to `each`, which must keep their order
    /// and weights. Returns the position of the next leaf; 0 after the last one.
    pub(crate) fn defragment(
        &mut self,
        position: u64,
        mover: &mut Mover,
        mut each: impl FnMut(&mut T, &mut Mover),
    ) -> u64 {
        let next = self.root.defragment(position, mover, &mut each);
        if next < self.weight { next } else { 0 }
    }

    /// The item that covers `position`, unless somebody else holds a node on the way. Its order and weight must stay.
    pub(crate) fn unshared_mut(&mut self, position: u64) -> Option<&mut T> {
        let (mut node, mut seek) = (&mut self.root, Covering { left: position });
        loop {
            match node {
                Node::Leaf(items) => {
                    let (index, _) = seek.slot(items);
                    return Arc::get_mut(items)?.get_mut(index);
                }
                Node::Inner(children) => {
                    let index = seek.child(children);
                    node = &mut Arc::get_mut(children)?[index].node;
                }
            }
        }
    }
}

impl<T: Item> Node<T> {
    /// Returns the position within this node up to which it is done.
    fn defragment(&mut self, position: u64, mover: &mut Mover, each: &mut impl FnMut(&mut T, &mut Mover)) -> u64 {
        match self {
            Node::Leaf(items) => {
                mover.vector(items);
                Arc::get_mut(items).into_iter().flatten().for_each(|item| each(item, mover));
                self.weight()
            }
            Node::Inner(children) => {
                if position == 0 {
                    mover.vector(children);
                }
                let Some(children) = Arc::get_mut(children) else { return self.weight() };
                let mut seek = Covering { left: position };
                let index = seek.child(children);
                let child = &mut children[index];
                let done = child.node.defragment(seek.left, mover, each);
                // A bound is a clone of a key, and would keep that key's old allocation alive.
                child.low = child.node.first_key().clone();
                position - seek.left + done
            }
        }
    }

    fn first_key(&self) -> &T::Key {
        match self {
            Node::Leaf(items) => items[0].key(),
            Node::Inner(children) => children[0].node.first_key(),
        }
    }
}
