//! DER as a tree, so that an edit of one element keeps the lengths around it valid.

use crate::input::Input;

const CONSTRUCTED: u8 = 0x20;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;
/// The universal and context-specific tags that certificates use, with all string types.
const TAGS: [u8; 20] = [
    0x01, 0x02, 0x03, 0x04, 0x05, 0x06, 0x0c, 0x13, 0x14, 0x16, 0x17, 0x18, 0x1c, 0x1e, 0x30, 0x31,
    0x82, 0x87, 0xa0, 0xa3,
];

/// An element. Its content is `bytes`, followed by the encoded `children`.
#[derive(Clone, PartialEq)]
pub(super) struct Node {
    tag: u8,
    pub(super) bytes: Vec<u8>,
    pub(super) children: Vec<Node>,
}

impl Node {
    /// Parses an element that `rcgen` has written.
    pub(super) fn parse(mut der: &[u8]) -> Node {
        Node::take(&mut der).expect("valid DER")
    }

    fn take(der: &mut &[u8]) -> Option<Node> {
        let tag = *der.split_off_first()?;
        let length = *der.split_off_first()?;
        let length = match length {
            0..=0x7f => usize::from(length),
            0x81 | 0x82 => {
                let digits = der.split_off(..usize::from(length - 0x80))?;
                digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit))
            }
            _ => return None,
        };
        let content = der.split_off(..length)?;
        // The value of an extension is DER within an OCTET STRING.
        let wraps = tag == OCTET_STRING && matches!(content, [SEQUENCE | BIT_STRING, ..]);
        let children = (tag & CONSTRUCTED != 0 || wraps).then(|| Node::take_all(content)).flatten();
        Some(match children {
            Some(children) => Node { tag, bytes: Vec::new(), children },
            None => Node { tag, bytes: content.to_vec(), children: Vec::new() },
        })
    }

    fn take_all(mut der: &[u8]) -> Option<Vec<Node>> {
        let mut nodes = Vec::new();
        while !der.is_empty() {
            nodes.push(Node::take(&mut der)?);
        }
        Some(nodes)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut content = self.bytes.clone();
        self.children.iter().for_each(|child| content.extend(child.encode()));
        let header = match u16::try_from(content.len()).expect("a few kilobytes").to_be_bytes() {
            [0, low @ 0..=0x7f] => vec![self.tag, low],
            [0, low] => vec![self.tag, 0x81, low],
            [high, low] => vec![self.tag, 0x82, high, low],
        };
        [header, content].concat()
    }

    fn count(&self) -> usize {
        1 + self.children.iter().map(Node::count).sum::<usize>()
    }

    /// Returns the element at a position in depth-first order.
    fn nth(&mut self, mut at: usize) -> &mut Node {
        if at == 0 {
            return self;
        }
        for child in &mut self.children {
            let count = child.count();
            if at <= count {
                return child.nth(at - 1);
            }
            at -= count;
        }
        unreachable!("the position is below the number of elements")
    }

    /// Changes one element.
    pub(super) fn edit(&mut self, input: &mut Input<'_>) {
        let count = self.count();
        let other = self.nth(input.below(count)).clone();
        let node = self.nth(input.below(count));
        let child = input.below(node.children.len().max(1));
        match (input.below(8), node.children.is_empty()) {
            (0, _) => node.tag = input.pick(&TAGS),
            (1, _) => *node = other,
            (2, true) => node.bytes = input.number().to_be_bytes()[input.below(9)..].to_vec(),
            (_, true) => input.edits().apply(&mut node.bytes),
            (2 | 3, false) => node.children.insert(child, node.children[child].clone()),
            (4, false) => node.children.swap(0, child),
            (_, false) => drop(node.children.remove(child)),
        }
    }
}
