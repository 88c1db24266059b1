//! What a tree takes of memory, estimated from some of its items.

use super::{BTree, Child, Item, Node};
use crate::memory::Usage;
use crate::size_class::size_class;
use triomphe::Arc;

impl<T: Item> BTree<T> {
    /// Bytes of the nodes and of what `owned` says the items own, estimated from about `samples` items. `shared`, here and for
    /// `owned`: somebody else holds it too.
    pub(crate) fn usage(&self, samples: usize, shared: bool, owned: &impl Fn(&T, bool) -> Usage) -> Usage {
        self.root.usage(samples, shared, owned)
    }
}

impl<T: Item> Node<T> {
    fn usage(&self, samples: usize, shared: bool, owned: &impl Fn(&T, bool) -> Usage) -> Usage {
        match self {
            Node::Leaf(items) => sampled(items, samples, shared, T::weight, owned),
            Node::Inner(children) => {
                let below = |child: &Child<T>, shared| child.node.usage(samples / children.len(), shared, owned);
                sampled(children, samples, shared, |child| child.weight, below)
            }
        }
    }
}

/// The usage of one node's vector and of its parts, of which about `samples` are looked at, and at least one.
fn sampled<E>(
    parts: &Arc<Vec<E>>,
    samples: usize,
    shared: bool,
    weight: impl Fn(&E) -> u64,
    usage: impl Fn(&E, bool) -> Usage,
) -> Usage {
    let shared = shared || !parts.is_unique();
    let vector = size_class(parts.capacity() * size_of::<E>()) + size_class(size_of::<(usize, Vec<E>)>());
    let step = (parts.len() / samples.max(1)).max(1);
    let some = parts.iter().skip(step / 2).step_by(step);
    let sum = some.clone().fold(Usage::default(), |sum, part| sum + usage(part, shared));
    let (seen, all): (u64, u64) = (some.map(&weight).sum(), parts.iter().map(&weight).sum());
    Usage::new(vector, shared) + sum.scaled(seen as usize, all as usize)
}
