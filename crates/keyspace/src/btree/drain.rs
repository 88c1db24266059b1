//! Reading a tree to its end while giving it back: see [`crate::value_drain`].

use super::{BTree, Item, Node};
use triomphe::Arc;

/// Reads all items of a tree in either direction, and lets go of each leaf once it has been passed.
pub(crate) struct Drain<T: Item> {
    /// What has not been read, the next node last.
    ahead: Vec<Node<T>>,
    leaf: Option<Arc<Vec<T>>>,
    /// How many items of the leaf have been read.
    passed: usize,
    backwards: bool,
}

impl<T: Item> Drain<T> {
    /// Whether all of the leaf has been read.
    #[inline]
    pub(crate) fn is_at_end_of_leaf(&self) -> bool {
        self.leaf.as_ref().is_none_or(|items| self.passed == items.len())
    }

    /// The next item of the leaf, good until the next call; `None` at the leaf's end.
    #[inline]
    pub(crate) fn next_in_leaf(&mut self) -> Option<&T> {
        let items = self.leaf.as_ref().filter(|items| self.passed < items.len())?;
        self.passed += 1;
        Some(&items[if self.backwards { items.len() - self.passed } else { self.passed - 1 }])
    }

    /// Gives back the leaf that has been read, and what is above it alone, and goes to the next one, if there is one.
    pub(crate) fn next_leaf(&mut self) {
        (self.leaf, self.passed) = (None, 0);
        while let Some(node) = self.ahead.pop() {
            match node {
                Node::Leaf(items) if items.is_empty() => {}
                Node::Leaf(items) => {
                    self.leaf = Some(items);
                    return;
                }
                Node::Inner(children) => {
                    let from = self.ahead.len();
                    match Arc::try_unwrap(children) {
                        Ok(children) => self.ahead.extend(children.into_iter().map(|child| child.node)),
                        Err(shared) => self.ahead.extend(shared.iter().map(|child| child.node.clone())),
                    }
                    if !self.backwards {
                        self.ahead[from..].reverse();
                    }
                }
            }
        }
    }
}

impl<T: Item> BTree<T> {
    /// Reads all items, in order or backwards, and gives back each leaf once it has been passed.
    pub(crate) fn into_drain(self, backwards: bool) -> Drain<T> {
        Drain { ahead: vec![self.root], leaf: None, passed: 0, backwards }
    }
}
